package console

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/rand"
	"embed"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"reflect"
	"strings"
	"sync"
	"time"
	"unicode"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/internal/console/show"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
)

//go:embed templates
var templateFiles embed.FS

// view is the answer to a request, and the dot of its templates.
type view struct {
	*request
	// Title is that of the browser's tab.
	Title string
	// Data is what the handler has gathered.
	Data any
	// Problem says why a form was not accepted. The template "problem" shows it.
	Problem string
	// Frame and Nonce are set when the view is written.
	Frame *frame
	Nonce string

	template string // a file in templates, without ".html"
	status   int    // 0 for 200
	location string // where to go instead
	notice   string // what the page at location will say
	// still keeps the page from being refreshed, because it has a form or is expensive to make.
	still bool
	// memo has pairs of names and values that the page's refreshes find in their Query.
	memo []string
}

// page returns a view with a file of templates.
func page(template, title string, data any) *view {
	return &view{template: template, Title: title, Data: data}
}

// redirect returns a view that sends the browser elsewhere.
func redirect(address string) *view { return &view{location: address} }

// done is like redirect, and has the next page say what was changed.
func (r *request) done(address, format string, args ...any) *view {
	text := fmt.Sprintf(format, args...)
	text = strings.Clone(text[:min(len(text), 1000)])
	r.leave(noticeCookie, text, 30)
	return &view{location: address, notice: text}
}

// Stream returns the address of the page's stream, or "" if it has none.
func (v *view) Stream() string {
	if v.still || v.Who == nil || v.posted() {
		return ""
	}
	return address("live/"+v.Path, v.http.URL.Query(), append([]string{"shown", v.template}, v.memo...))
}

// Theme returns "light" or "dark" if the user has chosen one.
func (v *view) Theme() string {
	if theme := v.cookie(themeCookie); theme == "light" || theme == "dark" {
		return theme
	}
	return ""
}

// parseTemplates returns a set of templates for each page, with those of the frame in it.
func (c *Console) parseTemplates() (map[string]*template.Template, error) {
	frame, err := template.New("").Funcs(template.FuncMap{
		"text": show.Text, "lines": show.Lines, "uncoloured": errorgroup.Uncoloured, "plain": show.Plain, "icon": show.Icon, "signal": show.Signal,
		"rate": show.Rate, "percent": show.Percent, "sentence": sentence, "spans": show.Spans,
		"count":        func(n any) string { return show.Count(integer(n)) },
		"plural":       func(n any, noun string) string { return show.Plural(integer(n), noun) },
		"duration":     func(d any) string { return show.Duration(duration(d)) },
		"wholePercent": show.WholePercent, "word": func(n any) string { return word(int(integer(n))) },
		"placeholders": show.Placeholders, "exactValue": exactValue,
		"shortID": func(id string) string { return "…" + show.Plain(id[max(len(id)-6, 0):]) },
		"asset":   c.assetURL,
	}).ParseFS(templateFiles, "templates/frame/*.html")
	if err != nil {
		return nil, err
	}
	files, err := fs.Glob(templateFiles, "templates/*.html")
	if err != nil {
		return nil, err
	}
	sets := map[string]*template.Template{}
	for _, file := range files {
		set, err := template.Must(frame.Clone()).ParseFS(templateFiles, file)
		if err != nil {
			return nil, err
		}
		sets[strings.TrimSuffix(path.Base(file), ".html")] = set
	}
	return sets, nil
}

// integer lets templates pass any kind of integer, or a pointer to one.
func integer(n any) int64 {
	v := reflect.Indirect(reflect.ValueOf(n))
	if v.CanUint() {
		return int64(v.Uint())
	}
	return v.Int()
}

// duration lets templates pass a time.Duration or a Duration of protobuf.
func duration(d any) time.Duration {
	if p, ok := d.(*durationpb.Duration); ok {
		return p.AsDuration()
	}
	return d.(time.Duration)
}

// exactValue returns the attribute of a hidden field that must come back as it is. What is invisible becomes a character reference.
func exactValue(s string) template.HTMLAttr {
	var b strings.Builder
	for _, r := range template.HTMLEscapeString(s) {
		// Browsers read references to 128 through 159 as other characters.
		if unicode.IsPrint(r) || r >= 128 && r < 160 {
			b.WriteRune(r)
		} else {
			fmt.Fprintf(&b, "&#%d;", r)
		}
	}
	return template.HTMLAttr(`value="` + b.String() + `"`)
}

// sentence makes a sentence of the message of an error.
func sentence(s string) string {
	return strings.TrimSuffix(capital(s), ".") + "."
}

func capital(s string) string {
	if s != "" && s[0] >= 'a' && s[0] <= 'z' {
		return strings.ToUpper(s[:1]) + s[1:]
	}
	return s
}

// respond writes a view, or the page that explains an error.
func (r *request) respond(v *view, err error) {
	if r.posted() && r.Who != nil {
		r.console.recent.forget()
	}
	if r.Form == nil && r.http.ContentLength != 0 {
		r.writer.Header().Set("Connection", "close") // The body is not worth waiting for.
	}
	if err != nil {
		v = r.explain(err)
	}
	var body bytes.Buffer
	if v.location == "" {
		v.request, v.Nonce, v.Frame = r, rand.Text(), r.frame()
		if r.salt == "" {
			r.salt = r.console.sent.salt()
		}
		v.Frame.Notice = r.take(noticeCookie)
		if err := r.console.templates[v.template].ExecuteTemplate(&body, "layout", v); err != nil {
			r.console.opts.Logger.Error("cannot write a page of the console", "page", v.template, "err", err)
			http.Error(r.writer, "internal error; see the server log", http.StatusInternalServerError)
			return
		}
	}
	// A client that reads slowly holds a transfer, which times out, and must not hold the room for calls as well.
	r.release()
	if r.Who == nil || v.status >= 400 && v.status < 500 {
		r.console.opts.Node.Waste(r.http.Context(), body.Len())
	}
	if v.location != "" {
		http.Redirect(r.writer, r.http, v.location, http.StatusSeeOther)
		return
	}
	h := r.writer.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Security-Policy", "default-src 'none'; script-src 'nonce-"+v.Nonce+"'; style-src 'self'; img-src 'self'; "+
		"connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	data := body.Bytes()
	// Only the answer to a post can show a new key, and its size must not give that away.
	if acceptsGzip(r.http) && !r.posted() {
		h.Set("Content-Encoding", "gzip")
		data = compress(data)
	}
	r.writer.WriteHeader(cmp.Or(v.status, http.StatusOK))
	_, _ = r.writer.Write(data) // Nothing can be done for a browser that has left.
}

func acceptsGzip(r *http.Request) bool {
	return strings.Contains(r.Header.Get("Accept-Encoding"), "gzip")
}

var compressors = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

func compress(data []byte) []byte {
	var out bytes.Buffer
	w := compressors.Get().(*gzip.Writer)
	defer compressors.Put(w)
	w.Reset(&out)
	// Writes to a buffer do not fail.
	_, _ = w.Write(data)
	_ = w.Close()
	return out.Bytes()
}
