// Command polyglot is the Go worker of the example in this directory. It counts words, and draws those that layout.py has placed.
// start.sh runs it together with the other parts.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"html"
	"log"
	"math"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"unicode"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard"
)

// tally is an item in the output of the task count in tasks.js.
type tally struct {
	Text  string `json:"text"`
	Count int    `json:"count"`
}

// word is the class Word of layout.py.
type word struct {
	Text                string
	Count               int
	X, Y, Width, Height float64
}

// picture is the output of the task draw in tasks.js.
type picture struct {
	SVG     string `json:"svg"`
	Caption string `json:"caption"`
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	client, err := switchyard.Dial(cmp.Or(os.Getenv("SWITCHYARD_ADDRESS"), "127.0.0.1:7480"))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	mux := switchyard.NewMux()
	switchyard.HandleResult(mux, "count", count)
	switchyard.HandleResult(mux, "draw", draw)
	if err := switchyard.NewWorker(client, "words", mux, switchyard.WorkerOptions{}).Run(ctx); err != nil {
		log.Fatal(err)
	}
}

// count counts the words of 4 to 40 characters in one part of an upload.
func count(_ context.Context, _ *switchyard.Job, part string) ([]tally, error) {
	tallies := []tally{}
	index := map[string]int{}
	unprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	for text := range strings.FieldsSeq(strings.ToLower(part)) {
		text = strings.Trim(text, `.,;:!?"'()`)
		if n := utf8.RuneCountInString(text); n < 4 || n > 40 || strings.ContainsFunc(text, unprintable) {
			continue
		}
		if _, ok := index[text]; !ok {
			index[text] = len(tallies)
			tallies = append(tallies, tally{Text: text})
		}
		tallies[index[text]].Count++
	}
	return tallies, nil
}

func draw(_ context.Context, _ *switchyard.Job, words []word) (picture, error) {
	if len(words) == 0 {
		return picture{}, switchyard.NotRetryable(errors.New("a drawing needs words"))
	}
	var texts strings.Builder
	var right, bottom float64
	for i, w := range words {
		right, bottom = max(right, math.Abs(w.X)+w.Width/2+10), max(bottom, math.Abs(w.Y)+w.Height/2+10)
		fmt.Fprintf(&texts, `<text x="%.1f" y="%.1f" dy=".3em" font-size="%.1f" textLength="%.1f" fill="hsl(%d 70%% 32%%)">%s</text>`,
			w.X, w.Y, w.Height, w.Width, i*47%360, html.EscapeString(w.Text))
	}
	return picture{
		SVG: fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="%.0f %.0f %.0f %.0f" font-family="monospace" text-anchor="middle">%s</svg>`,
			-right, -bottom, 2*right, 2*bottom, &texts),
		Caption: fmt.Sprintf("The most frequent word is “%s” (%d×).", words[0].Text, words[0].Count),
	}, nil
}
