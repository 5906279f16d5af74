package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/test/browser"
)

// failure carries an error of the tab to takePictures, so that the cluster is stopped before the program ends.
type failure struct{ error }

// takePictures goes the way of docs/reference/console.md, and then through the other pages.
func takePictures(ctx context.Context, console, key string) (err error) {
	chromium, stop, err := browser.Chromium(ctx)
	if err != nil {
		return err
	}
	defer stop()
	defer func() {
		switch p := recover().(type) {
		case nil:
		case failure:
			err = p.error
		default:
			panic(p)
		}
	}()
	// A tab expects a function that does not return, as testing.T.Fatal does not.
	fail := func(args ...any) { panic(failure{errors.New(fmt.Sprint(args...))}) }
	tab := browser.NewTab(chromium, console, fail)
	take := func(name, text string) {
		tab.See(text)
		if err := save(filepath.Join(*out, "console-"+name+".png"), tab.Picture()); err != nil {
			fail(err)
		}
	}
	visit := func(name, path string) {
		tab.Open(path)
		take(name, "Live")
	}

	tab.Open("/login")
	take("login", "API key")
	tab.SignIn(key)
	tab.Open("/tasks?queue=book-orders&state=held")
	tab.See("book.order")
	tab.Open(tab.Eval(`document.querySelector("a.id").href`)[len(console):])
	take("run", "It waits for the signal")
	visit("overview", "/")
	visit("queue", "/queue?queue=webhooks")
	visit("dead", "/dead")
	for _, page := range []string{"queues", "schedules", "workers", "cluster", "access"} {
		visit(page, "/"+page)
	}
	tab.Open("/tasks?queue=invoices&state=retrying&min-attempts=4")
	tab.Open(tab.Eval(`document.querySelector("a.id").href`)[len(console):])
	take("task", "Live")
	tab.Open("/add?queue=emails")
	take("add", "Add a task")

	// The redrive comes last, because its banner would be on all later pictures.
	tab.Open("/dead")
	tab.PressIn("i/o timeout", "View tasks")
	tab.See("errors such as")
	tab.Type("q", "lumen-books\r")
	tab.See("error has")
	tab.Press("select all")
	take("tasks", "are selected")
	tab.Press("Redrive")
	tab.Type("rate", "20")
	take("question", "Tasks per second")
	tab.Press("Redrive")
	tab.See("left.")
	visit("operation", "/dead")
	tab.Press("Stop")
	tab.See("was stopped")
	return nil
}

// save writes a picture with its 256 most frequent colours, which takes a third of the space.
func save(file string, picture []byte) error {
	full, err := png.Decode(bytes.NewReader(picture))
	if err != nil {
		return err
	}
	// Similar colours are counted together, so that the many greys at the edges of letters leave room for small marks.
	type shade [3]uint32
	counts, sample := map[shade]int{}, map[shade]color.Color{}
	exact := map[color.Color]int{}
	for y := range full.Bounds().Dy() {
		for x := range full.Bounds().Dx() {
			exact[full.At(x, y)]++
		}
	}
	for c, n := range exact {
		r, g, b, _ := c.RGBA()
		s := shade{r >> 11, g >> 11, b >> 11}
		if counts[s] += n; n > exact[sample[s]] {
			sample[s] = c
		}
	}
	var palette color.Palette
	for _, s := range slices.SortedFunc(maps.Keys(counts), func(a, b shade) int { return cmp.Compare(counts[b], counts[a]) }) {
		palette = append(palette, sample[s])
	}
	small := image.NewPaletted(full.Bounds(), palette[:min(len(palette), 256)])
	nearest := map[color.Color]uint8{}
	for c := range exact {
		nearest[c] = uint8(small.Palette.Index(c))
	}
	for y := range full.Bounds().Dy() {
		for x := range full.Bounds().Dx() {
			small.SetColorIndex(x, y, nearest[full.At(x, y)])
		}
	}
	var data bytes.Buffer
	if err := (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&data, small); err != nil {
		return err
	}
	return os.WriteFile(file, data.Bytes(), 0o644)
}
