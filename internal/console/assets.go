package console

import (
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strings"
)

//go:embed static
var staticFiles embed.FS

var assetTypes = map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}

// asset is a file that all pages share. It is the same for everybody, so it needs no credential.
type asset struct {
	data, compressed []byte
	version          string
}

func newAsset(data []byte) *asset {
	sum := sha256.Sum256(data)
	return &asset{data: data, compressed: compress(data), version: fmt.Sprintf("%x", sum[:6])}
}

// favicon is the logo with the colour of its lamp left open.
const favicon = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 26 24"><path d="M2 18.5h22M2 6.5h4.5c6 0 5.5 12 11.5 12" ` +
	`fill="none" stroke="#7d8a8e" stroke-width="2.5" stroke-linecap="round"/><circle cx="20" cy="7" r="5.5" fill="%s"/></svg>`

func loadAssets() (map[string]*asset, error) {
	assets := map[string]*asset{}
	for level, colour := range map[string]string{"green": "#1c9a53", "yellow": "#e6bd3f", "orange": "#e07a00", "red": "#cf3a2f"} {
		assets["lamp-"+level+".svg"] = newAsset(fmt.Appendf(nil, favicon, colour))
	}
	return assets, fs.WalkDir(staticFiles, "static", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || assetTypes[path.Ext(name)] == "" {
			return err
		}
		data, err := staticFiles.ReadFile(name)
		assets[strings.TrimPrefix(name, "static/")] = newAsset(data)
		return err
	})
}

// assetURL returns an address that changes with the file, so that browsers can keep it for ever.
func (c *Console) assetURL(name string) (string, error) {
	if c.assets[name] == nil {
		return "", fmt.Errorf("there is no file static/%s", name)
	}
	return Root + "static/" + name + "?v=" + c.assets[name].version, nil
}

func (c *Console) serveAsset(w http.ResponseWriter, r *http.Request, name string) {
	a := c.assets[name]
	if a == nil || r.Method != http.MethodGet && r.Method != http.MethodHead {
		c.opts.Node.Waste(r.Context(), 0)
		http.NotFound(w, r)
		return
	}
	h, data := w.Header(), a.data
	h.Set("Content-Type", assetTypes[path.Ext(name)])
	h.Set("Vary", "Accept-Encoding")
	if r.URL.Query().Get("v") == a.version {
		h.Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	if acceptsGzip(r) {
		h.Set("Content-Encoding", "gzip")
		data = a.compressed
	}
	c.opts.Node.Waste(r.Context(), len(data))
	_, _ = w.Write(data) // Nothing can be done for a browser that has left.
}
