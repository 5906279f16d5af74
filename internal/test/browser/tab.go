package browser

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// Chromium starts the browser that is on PATH. Its tabs end with the context, which stop ends.
func Chromium(ctx context.Context) (_ context.Context, stop func(), _ error) {
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.StartTimeout(Limit), chromedp.Flag("font-render-hinting", "none"))
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		path, err := exec.LookPath(name)
		if err != nil {
			continue
		}
		// Chromium refuses to run as root with its sandbox.
		options = append(options, chromedp.ExecPath(path), chromedp.Flag("no-sandbox", os.Getuid() == 0))
		ctx, stopProcess := chromedp.NewExecAllocator(ctx, options...)
		ctx, stopTab := chromedp.NewContext(ctx)
		stop = func() { stopTab(); stopProcess() }
		if err := chromedp.Do(ctx); err != nil {
			stop()
			return nil, nil, err
		}
		return ctx, stop, nil
	}
	return nil, nil, errors.New("chromium is not on PATH")
}

// Tab is a tab with cookies of its own. Its methods wait for what they need, and hand any error to the function
// given to NewTab, which must not return. It is not safe for concurrent use.
type Tab struct {
	// Close closes the tab.
	Close func()

	ctx     context.Context
	console string
	fail    func(...any)

	mu       sync.Mutex
	problems []string
}

// NewTab opens a tab for the console at a URL such as "http://127.0.0.1:7480/console".
func NewTab(chromium context.Context, console string, fail func(...any)) *Tab {
	t := &Tab{console: console, fail: fail}
	t.ctx, t.Close = chromedp.NewContext(chromium, chromedp.WithNewBrowserContext())
	t.check(chromedp.Do(t.ctx))
	messages := chromedp.Console(t.ctx)
	go func() {
		for m, err := range messages {
			if err != nil {
				return
			}
			// A page that refuses is logged as a failed request, and is no fault of the console's scripts.
			if m.Type == chromedp.ConsoleException || m.Type == "error" && !strings.Contains(m.Text, "status of 4") && !strings.Contains(m.Text, "Error Code 4") {
				t.mu.Lock()
				t.problems = append(t.problems, m.Text)
				t.mu.Unlock()
			}
		}
	}()
	t.Look(1280, "light")
	return t
}

// Problems returns the exceptions and errors that the browser has logged, such as violations of the content security policy.
func (t *Tab) Problems() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.problems
}

func (t *Tab) check(err error) {
	if err != nil {
		t.fail(err)
	}
}

func run[T any](t *Tab, action chromedp.Action[T]) (T, error) {
	ctx, cancel := context.WithTimeout(t.ctx, Limit)
	defer cancel()
	return chromedp.Run(ctx, action)
}

func (t *Tab) do(action chromedp.Action[chromedp.Void]) {
	_, err := run(t, action)
	t.check(err)
}

// Look sets the width in pixels and the colour scheme, "light" or "dark".
func (t *Tab) Look(width int64, scheme string) {
	t.do(chromedp.EmulateViewport(width, 640))
	features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}
	_, err := chromedp.Call(t.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features})
	t.check(err)
}

// DisableScripts switches off the scripts of all pages that are opened from now on.
func (t *Tab) DisableScripts() {
	_, err := chromedp.Call(t.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
	t.check(err)
}

// Open loads a path below the console.
func (t *Tab) Open(path string) { t.do(chromedp.Navigate(t.console + path)) }

// Eval returns the text that a JavaScript expression yields, after waiting for it if it is a promise.
func (t *Tab) Eval(expression string) string {
	text, err := run(t, chromedp.Evaluate[string](expression, chromedp.EvalAwaitPromise))
	t.check(err)
	return text
}

// until calls a JavaScript function until it returns a value other than null. Errors are tried again too, because a page
// may be replaced in the middle of a call.
func until[T any](t *Tab, what, function string, args ...any) T {
	list, _ := json.Marshal(append([]any{}, args...))
	var found []T
	err := Until(t.ctx, func() (err error) {
		found, err = run(t, chromedp.Evaluate[[]T](fmt.Sprintf(
			`document.readyState != "complete" || document.querySelector(".htmx-request, .htmx-settling") ? [] : [(%s)(...%s)].filter(v => v != null)`, function, list)))
		if err == nil && len(found) == 0 {
			err = errors.New("not found")
		}
		return err
	})
	if err != nil {
		t.fail(fmt.Sprintf("%s: %v; the page is\n%s", what, err, t.Eval(`location.href + "\n" + document.body.innerText`)))
	}
	return found[0]
}

// See waits until the page shows a text.
func (t *Tab) See(text string) {
	until[bool](t, "see "+text, `text => document.body.innerText.replace(/\s+/g, " ").includes(text) || null`, text)
}

// Text returns what the page shows.
func (t *Tab) Text() string { return t.Eval(`document.body.innerText`) }

// Press clicks with the mouse on the first link, button or box whose name begins with label. An open dialog hides the rest of the page.
func (t *Tab) Press(label string) { t.PressIn("", label) }

// PressIn is Press within the first row or list item that contains a text.
func (t *Tab) PressIn(row, label string) {
	at := until[[]float64](t, "press "+label, `(row, label) => {
		let scope = document.querySelector("dialog[open]") || document.body
		if (row) scope = [...scope.querySelectorAll("tr, li")].find(e => e.innerText.includes(row))
		const name = e => (e.getAttribute("aria-label") || e.labels?.[0]?.innerText || e.innerText).replace(/\s+/g, " ").trim()
		const all = [...scope?.querySelectorAll("a[href], button, summary, input[type=checkbox], input[type=radio]") ?? []]
			.filter(e => e.checkVisibility() && !e.disabled && name(e).startsWith(label))
		const e = all.find(e => e.closest("main")) || all[0]
		if (!e) return null
		e.scrollIntoView({block: "center"})
		const r = e.getClientRects()[0]
		return [r.x + r.width / 2, r.y + r.height / 2]
	}`, row, label)
	t.do(chromedp.MouseClickXY(at[0], at[1]))
}

// Type replaces the text of the last visible field with this name. "\r" is the Enter key.
func (t *Tab) Type(name, text string) {
	until[bool](t, "type into "+name, `name => {
		const e = [...(document.querySelector("dialog[open]") || document).querySelectorAll("input, textarea")].findLast(e => e.name == name && e.checkVisibility())
		if (!e) return null
		e.value = ""
		e.focus()
		return true
	}`, name)
	t.do(chromedp.KeyEvent(text))
}

// SignIn signs in with an API key.
func (t *Tab) SignIn(key string) {
	t.Open("/login")
	t.Type("key", key+"\r")
	until[bool](t, "sign in", `() => document.querySelector("nav.tabs") && true`)
}

// Picture returns the whole page as a PNG. With an open dialog, it returns what the window shows.
func (t *Tab) Picture() []byte {
	t.do(chromedp.MouseEvent("mouseMoved", 0, 0))
	action := chromedp.FullScreenshot(100)
	if t.Eval(`scrollTo(0, 0); String(!!document.querySelector("dialog[open]"))`) == "true" {
		action = chromedp.CaptureScreenshot()
	}
	picture, err := run(t, action)
	t.check(err)
	return picture
}
