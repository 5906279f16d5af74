package input

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
)

// spellings maps other spellings to ours.
var spellings = map[string]string{"canceled": "cancelled", "warning": "warn"}

// fold returns what all spellings of a word have in common.
func fold(word string) string {
	word = strings.TrimSpace(word)
	if len(word) > maxValueBytes || strings.HasPrefix(word, "-") { // "-1" is not "1"
		return word
	}
	word = strings.Map(func(r rune) rune {
		if r == '-' || r == '_' || unicode.IsSpace(r) {
			return -1
		}
		return unicode.ToLower(r)
	}, word)
	return cmp.Or(spellings[word], word)
}

// Is reports whether text is a spelling of word. Case, spaces, hyphens and underscores do not count.
func Is(text, word string) bool { return fold(text) == fold(word) }

// Choice returns the one of words that text is a spelling of.
func Choice(text string, words ...string) (string, error) {
	if slices.Contains(words, text) {
		return text, nil
	}
	if i := slices.IndexFunc(words, func(word string) bool { return Is(text, word) }); i >= 0 {
		return words[i], nil
	}
	want := strings.Join(words, "")
	if last := len(words) - 1; last > 0 {
		want = strings.Join(words[:last], ", ") + " or " + words[last]
	}
	return "", &Error{Text: text, Want: want}
}

// Respell is like Choice where other values are possible too, or are refused later. It returns those unchanged.
func Respell(text string, words ...string) string {
	if word, err := Choice(text, words...); err == nil {
		return word
	}
	return text
}

// Bool reads true or false, which may also be written yes and no, on and off, or 1 and 0.
func Bool(text string) (bool, error) {
	switch fold(text) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, &Error{Text: text, Want: "true or false"}
}

// List returns the items between commas, without the spaces around them and without empty ones.
func List(text string) (items []string) {
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
