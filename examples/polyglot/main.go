// Command polyglot is the Go worker of the example in this directory. It draws the words that layout.py has placed.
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

	"github.com/switchyard-dev/switchyard"
)

// word is the class Word of layout.py.
type word struct {
	Text                string
	Count               int
	X, Y, Width, Height float64
}

// picture is the output of the task draw in web.js.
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
	switchyard.HandleResult(mux, "draw", draw)
	if err := switchyard.NewWorker(client, "drawings", mux, switchyard.WorkerOptions{}).Run(ctx); err != nil {
		log.Fatal(err)
	}
}

// draw needs no payload: the server holds the task until its parent is completed, and keeps that one's result for it.
func draw(ctx context.Context, job *switchyard.Job, _ struct{}) (picture, error) {
	layouts, err := switchyard.ParentResults[[]word](ctx, job)
	if err != nil {
		return picture{}, err
	}
	if len(layouts) != 1 || len(layouts[0]) == 0 {
		return picture{}, switchyard.NotRetryable(errors.New("a drawing needs one layout with words"))
	}
	words := layouts[0]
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
