{{/*
A new API key, as "switchyard access key new" makes it: swyd_ID_SECRET and its CRC-32, all in base 32.
Templates have neither that checksum nor an exclusive or, so the polynomial's bits are flipped one by one.
*/}}
{{- define "switchyard.newKey" -}}
{{- $random := randBytes 25 | b64dec | b32enc | lower -}}
{{- $key := printf "swyd_%s_%s" (substr 0 8 $random) (substr 8 40 $random) -}}
{{- $crc := 0xffffffff -}}
{{- range splitList "" $key -}}
  {{- $byte := printf "0x%x" . | int -}}
  {{- range until 8 -}}
    {{- $odd := mod (add $crc $byte) 2 -}}
    {{- $crc = div $crc 2 -}}
    {{- $byte = div $byte 2 -}}
    {{- if $odd -}}
      {{- range list 0x20 0x100 0x200 0x8000 0x80000 0x100000 0x200000 0x800000 0x1000000 0x4000000 0x8000000 0x20000000 0x40000000 0x80000000 -}}
        {{- $crc = ternary (sub $crc .) (add $crc .) (eq (mod (div $crc .) 2) 1) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $rest := mul (sub 0xffffffff $crc) 8 -}}
{{- $check := "" -}}
{{- range until 7 -}}
  {{- $check = print (index (splitList "" "abcdefghijklmnopqrstuvwxyz234567") (mod $rest 32)) $check -}}
  {{- $rest = div $rest 32 -}}
{{- end -}}
{{- print $key $check -}}
{{- end }}
