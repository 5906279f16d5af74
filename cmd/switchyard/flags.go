package main

import (
	"fmt"
	"strconv"

	"github.com/switchyard-dev/switchyard/internal/text"
)

// numberOrWord is the value of a flag that takes a count, or a word that stands for -1.
type numberOrWord struct {
	n    *int32
	word string
}

func (v numberOrWord) Type() string   { return "N|" + v.word }
func (v numberOrWord) String() string { return strconv.Itoa(int(*v.n)) }

func (v numberOrWord) Set(text string) error {
	if text == v.word {
		*v.n = -1
		return nil
	}
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return fmt.Errorf("it must be a whole number that is not negative, or %q", v.word)
	}
	*v.n = int32(n)
	return nil
}

// unlimitedAttempts is the word for api.UnlimitedAttempts in flags and tables.
const unlimitedAttempts = "unlimited"

func attemptsText(n int32) string {
	if n < 0 {
		return unlimitedAttempts
	}
	return text.Count(n)
}
