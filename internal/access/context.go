package access

import "context"

type viewerKey struct{}

// WithViewer returns a context in which lists leave out what id may not see, and changes record id as their author.
func WithViewer(ctx context.Context, id *Identity) context.Context {
	return context.WithValue(ctx, viewerKey{}, id)
}

// Viewer returns the identity that was given to WithViewer, or else Everybody.
func Viewer(ctx context.Context) *Identity {
	if id, ok := ctx.Value(viewerKey{}).(*Identity); ok {
		return id
	}
	return Everybody
}
