package text

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// ShellWord quotes a word for a POSIX shell, unless it is safe as it is. Producers choose keys and names, and an
// operator may paste a suggested command without reading it.
func ShellWord(word string) string {
	unsafe := func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_./:=", r))
	}
	// zsh expands a word that begins with an equals sign.
	if word != "" && word[0] != '=' && !strings.ContainsFunc(word, unsafe) {
		return word
	}
	if !strings.ContainsFunc(word, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	// A terminal acts on pasted control characters, quoted or not.
	var b strings.Builder
	for _, c := range []byte(word) {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' {
			fmt.Fprintf(&b, `\x%02x`, c)
		} else {
			b.WriteByte(c)
		}
	}
	return "$'" + b.String() + "'"
}

// ShellArgs quotes the arguments and flags of a command, each after a space. If an argument looks like a flag, the
// flags go first and "--" ends them.
func ShellArgs(args []string, flags ...string) string {
	words := slices.Concat(args, flags)
	if slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }) {
		words = slices.Concat(flags, []string{"--"}, args)
	}
	var line strings.Builder
	for _, word := range words {
		line.WriteString(" " + ShellWord(word))
	}
	return line.String()
}

// Command returns a switchyard command line. It names the namespace unless that is empty or the default.
func Command(namespace, name string, args []string, flags ...string) string {
	if namespace != "" && namespace != "default" {
		flags = append(slices.Clip(flags), "--namespace", namespace)
	}
	return "switchyard " + name + ShellArgs(args, flags...)
}
