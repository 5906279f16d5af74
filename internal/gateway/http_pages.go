package gateway

import (
	"context"
	"net/http"

	"google.golang.org/grpc/metadata"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
	"github.com/switchyard-dev/switchyard/internal/net/port"
)

// withAuthorization returns the context of a request with its credential where the gate looks for it.
func withAuthorization(r *http.Request) context.Context {
	if values := r.Header.Values("Authorization"); len(values) > 0 {
		return metadata.NewIncomingContext(r.Context(), metadata.MD{"authorization": values})
	}
	return r.Context()
}

// GuardPage restricts a page to the admin address if adminOnly is set, and to callers with a right unless that is 0.
func GuardPage(o Options, path string, adminOnly bool, right access.Right, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx := withAuthorization(r)
		var err error
		if adminOnly {
			err = o.Gate.AdminOnly(ctx)
		}
		if err == nil && right != 0 {
			_, err = o.Gate.authorize(ctx, &method.Method{Short: r.Method + " " + path, Right: right})
		}
		if err != nil {
			writeError(w, r, o.Logger, err)
			return
		}
		if r.ContentLength == 0 {
			keepHeaders(r)
		}
		next(w, r)
	}
}

// ServeOpenAPI counts like a refusal, because anybody can ask for this large response with a tiny request.
func ServeOpenAPI(w http.ResponseWriter, r *http.Request) {
	document := api.OpenAPI()
	if c, ok := OriginOf(r.Context()).Conn.(*port.Conn); ok {
		c.Account().Waste(len(document))
		if c.Pause() != nil {
			return
		}
	}
	w.Header().Set("Content-Type", "application/json")
	w.Write(document)
}
