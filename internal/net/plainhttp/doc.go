// Package plainhttp serves the connections of busy HTTP/1.1 clients with less work than net/http does.
//
// For every request, net/http starts a goroutine that watches the connection, and allocates about twenty objects. That costs about as
// much as adding a task. So once an authenticated client has sent several plain requests in a row, a loop of this package takes over
// its connection. The loop calls the same handler, within the same limits.
//
// A plain request has a Content-Length, and short, ordinary headers that arrive in one piece. The loop never judges any other
// request: it gives the connection back to net/http, together with all that it has read of that request.
package plainhttp
