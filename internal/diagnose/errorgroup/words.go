package errorgroup

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// The rules lean towards taking out too much. Two errors in one group still show as values that varied, whereas a value
// that stays in the pattern makes a group of every task.

func set(words string) map[string]bool {
	s := map[string]bool{}
	for _, w := range strings.Fields(words) {
		s[w] = true
	}
	return s
}

var (
	// terms have digits, but are no values.
	terms = set(`utf8 utf-8 utf8mb4 utf16 latin1 base64 md5 sha1 sha256 sha512 crc32 x509 oauth2 http2 ipv4 ipv6 tcp4 tcp6 s3 ec2 k8s
		int8 int16 int32 int64 uint8 uint16 uint32 uint64 float32 float64 psycopg2 urllib3 boto3 sqlite3 okhttp3 log4j`)
	messageFields = set("code desc description detail err error message msg reason status title type")
	statusWords   = set(`answered code http httperror http_code http_status httpstatus replied responded response response_code responsecode
		returned status status_code statuscode`)
	// vagueStatusWords come before a status, but also before an amount.
	vagueStatusWords = set("a an err error failed gave got received returns unexpected was with")
	// afterStatus are words that follow a status, and are not what a number counts.
	afterStatus  = set("after and at but code during error for from in instead on response status when while")
	httpStatuses = set(`301 302 303 304 307 308 400 401 402 403 404 405 406 407 408 409 410 411 412 413 414 415 416 417 421 422 423 424
		425 426 428 429 431 451 499 500 501 502 503 504 505 507 511 520 521 522 523 524 525 526 529`)
	dateNames = set("Mon Tue Wed Thu Fri Sat Sun Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec")
	// topDomains leaves out those that also end the names of files or fields, such as py, sh and id.
	topDomains = set(`com org net edu gov io ai app dev cloud co biz example test invalid local localdomain internal lan svc consul
		at au be br ca ch cn de dk es eu fi fr it jp kr nl no nz ru se uk us`)
	sourceFiles = set("go py java kt scala js mjs ts rb rs php c cc cpp cs ex")
	// reasonPhrases begin what follows an HTTP status.
	reasonPhrases = []string{"Bad ", "Unauthorized", "Payment Required", "Forbidden", "Not ", "Method Not", "Request ", "Conflict", "Gone",
		"Unprocessable", "Too Many", "Internal Server", "Service Unavailable", "Gateway Time", "Client Error", "Server Error"}
)

func isDigit(c byte) bool        { return '0' <= c && c <= '9' }
func isUpper(c byte) bool        { return 'A' <= c && c <= 'Z' }
func isLetter(c byte) bool       { return isUpper(c) || 'a' <= c && c <= 'z' }
func isAlphanumeric(c byte) bool { return isDigit(c) || isLetter(c) }

// maxName is the length of the longest host name.
const maxName = 253

const (
	digits    = "0123456789"
	hexDigits = digits + "abcdefABCDEF"
)

func only(s, chars string) bool { return s != "" && strings.Trim(s, chars) == "" }

// span returns how many bytes at the start of s are letters, digits or among others.
func span(s, others string) (n int) {
	for n < len(s) && (isAlphanumeric(s[n]) || strings.IndexByte(others, s[n]) >= 0) {
		n++
	}
	return n
}

// wordLength returns the length of the word at the start of s, which may have hyphens and underscores within it.
func wordLength(s string) int {
	if r, _ := utf8.DecodeRuneInString(s); r >= utf8.RuneSelf && unicode.IsLetter(r) {
		// Some scripts have no spaces, so a number must not take the letters around it along.
		if n := strings.IndexFunc(s, func(r rune) bool { return r < utf8.RuneSelf || !unicode.IsLetter(r) }); n > 0 {
			return n
		}
		return len(s)
	}
	if s[0] == '-' && len(s) > 1 && isDigit(s[1]) {
		return 1 + wordLength(s[1:])
	}
	if !isAlphanumeric(s[0]) {
		return 0
	}
	n := len(strings.TrimRight(s[:span(s, "-_")], "-"))
	// Go writes durations in the unit that fits, and one of them is not ASCII.
	if isDigit(s[n-1]) && strings.HasPrefix(s[n:], "µs") {
		n += len("µs")
	}
	return n
}

// isValue reports whether a word is a number or an ID.
func isValue(word string) bool {
	if strings.ContainsAny(word, digits) {
		return !terms[strings.ToLower(word)]
	}
	// Random IDs can lack digits by chance. The few words that consist of hexadecimal digits are shorter.
	if len(word) >= 7 && only(word, hexDigits) {
		return true
	}
	// In an ID such as cus_NffrFeUfNVxHib, the case changes far more often than in the name of a class.
	tail := word[strings.LastIndexByte(word, '_')+1:]
	changes := 0
	for i := 1; i < len(tail); i++ {
		if isUpper(tail[i]) != isUpper(tail[i-1]) {
			changes++
		}
	}
	return len(tail) >= 12 && len(tail) < len(word) && changes >= 3
}

func classOfWord(word string) Class {
	// A unit may follow a number, as in 30s, 1m30s and 5MiB.
	if number := strings.TrimPrefix(word, "-"); isDigit(number[0]) && (only(number, digits) || len(number) < 8 && !only(number, hexDigits) && !strings.Contains(number, "-")) {
		return Number
	}
	return classOfJoined(word, ID)
}

// classOfJoined returns the class of a value whose parts alone are numbers or IDs.
func classOfJoined(text string, otherwise Class) Class {
	date := len(text) >= 10 && only(text[:4], digits) && text[4] == text[7] && (text[4] == '-' || text[4] == '/')
	if clock := len(text) >= 8 && text[2] == ':' && text[5] == ':' && only(text[:8], digits+":"); date || clock {
		return Time
	}
	return otherwise
}

// isStatus reports whether a word is a status code. A 404 and a 503 are different problems, and often the number is all
// that says so. previous is the word before it, and rest is the text after it. afterVersion is true if it follows something
// like HTTP/1.1.
func isStatus(word, previous, rest string, afterVersion bool) bool {
	if len(word) > 5 || !strings.ContainsAny(word, digits) || strings.HasPrefix(rest, ".") && len(rest) > 1 && isDigit(rest[1]) {
		return false
	}
	previous = strings.ToLower(previous)
	if previous == "sqlstate" {
		return len(word) == 5
	}
	if len(word) > 3 || !only(word, digits) {
		return false
	}
	// Exit codes have up to three digits too.
	if previous == "errno" || previous == "status" {
		return true
	}
	if len(word) < 3 || word[0] < '3' || word[0] > '5' {
		return false
	}
	// The version between "HTTP" and the status is a value, which leaves no previous word.
	if afterVersion {
		return true
	}
	for _, phrase := range reasonPhrases {
		if strings.HasPrefix(strings.TrimLeft(rest, ": ("), phrase) {
			return true
		}
	}
	// In "got 500 rows" and "with 300 items", the number counts something. These words say less than "status" does, so they
	// need a code that HTTP defines, and no noun after it.
	if vagueStatusWords[previous] {
		next := strings.TrimPrefix(rest, " ")
		return httpStatuses[word] && (next == "" || !isLetter(next[0]) || afterStatus[strings.ToLower(next[:wordLength(next)])])
	}
	return statusWords[previous]
}

func endsWithHTTPVersion(text string) bool {
	return strings.HasSuffix(text, "HTTP/1.1 ") || strings.HasSuffix(text, "HTTP/1.0 ") || strings.HasSuffix(text, "HTTP/2 ") || strings.HasSuffix(text, "HTTP/2.0 ")
}

// isDateName reports whether a word is the name of a day or a month within a date.
func isDateName(word, rest string) bool {
	rest = strings.TrimLeft(rest, ", ")
	return len(word) == 3 && dateNames[word] && rest != "" && (isDigit(rest[0]) || len(rest) > 3 && rest[3] == ' ' && dateNames[rest[:3]])
}

// introducesMessage reports whether the value of a field with this name says what went wrong.
func introducesMessage(field string) bool { return messageFields[strings.ToLower(field)] }

// compound returns the length of a value at the start of s that consists of several words, or 0. before is the byte in
// front of s, and previous the word.
func compound(s string, before byte, previous string) (int, Class) {
	switch {
	case s == "":
		return 0, ""
	case s[0] == '(' && before == '=': // PostgreSQL: Key (email)=(a@example.com)
		return strings.IndexByte(s, ')') + 1, Name
	case s[0] == '[':
		if end := strings.IndexByte(s, ']'); end > 0 && isIPv6(s[1:end]) {
			return end + 1, Address
		}
		return 0, ""
	// The middle of a longer name, such as java.net.Socket or i/o, begins nothing.
	case isAlphanumeric(before) || before == '.' || before == '/' || before == '+':
		return 0, ""
	case len(s) > 1 && s[0] == '/' && s[1] != ' ', strings.HasPrefix(s, "./"), strings.HasPrefix(s, "../"), strings.HasPrefix(s, "~/"),
		len(s) > 3 && isLetter(s[0]) && s[1:3] == `:\`:
		return untilSpace(s), Path
	case !isAlphanumeric(s[0]) && s[0] != ':':
		return 0, ""
	}
	// Most of a text is plain words.
	if n := span(s, ""); n == len(s) || s[n] == ' ' && previous != "lookup" {
		return 0, ""
	}
	// Names are short. Without a bound, each part of a long chain would look ahead to its end.
	head := s[:min(len(s), maxName)]
	if n := span(head, ":"); isIPv6(s[:n]) {
		return n, Address
	} else if n > 1 && isIPv6(s[:n-1]) && s[n-1] == ':' {
		return n - 1, Address
	}
	name := strings.TrimRight(s[:span(head, ".-_+")], ".-")
	rest := s[len(name):]
	switch {
	case name == "":
		return 0, ""
	case strings.HasPrefix(rest, "://"):
		return untilSpace(s), Address
	case strings.HasPrefix(rest, "@"):
		if domain := strings.TrimRight(rest[1:1+span(rest[1:], ".-")], "."); strings.Contains(domain, ".") {
			return len(name) + 1 + len(domain), Address
		}
	case isHost(name, previous, rest):
		// A port is joined as a value of its own.
		return len(name), Address
	case strings.HasPrefix(rest, "/"):
		// A relative path shows by a number or an extension, which read/write and application/json lack.
		if n := untilSpace(head); isLetter(s[0]) && strings.ContainsAny(s[len(name):max(n, len(name))], digits+".") && !strings.EqualFold(name, "http") {
			return untilSpace(s), Path
		}
	}
	return 0, ""
}

// untilSpace returns the length of a URL or a path, without the punctuation of the sentence around it.
func untilSpace(s string) int {
	if n := strings.IndexFunc(s, func(r rune) bool { return r <= ' ' || r == '"' || r == '\'' || r == '`' || r == '<' || r == '>' }); n >= 0 {
		s = s[:n]
	}
	return len(strings.TrimRight(s, ".,:;)]}"))
}

func isIPv6(s string) bool {
	return len(s) <= 45 && only(s, hexDigits+":") && strings.ContainsAny(s, digits) && (strings.Contains(s, "::") || strings.Count(s, ":") >= 5)
}

// isHost reports whether a name with dots or a port is that of a machine. rest is the text after it.
func isHost(name, previous, rest string) bool {
	dots := strings.Count(name, ".")
	if dots == 3 && only(name, digits+".") {
		return true
	}
	if previous == "lookup" && (strings.HasPrefix(rest, " on ") || strings.HasPrefix(rest, ": no such host")) {
		return true
	}
	last := name[strings.LastIndexByte(name, '.')+1:]
	// In main.go:42, the number is a line, and the file says where the error is.
	port := len(rest) > 2 && rest[0] == ':' && isDigit(rest[1]) && isDigit(rest[2]) && !sourceFiles[last]
	return dots > 0 && topDomains[last] || port && isLetter(name[0]) && (dots > 0 || name == "localhost" || strings.HasPrefix(previous, "tcp"))
}
