// Package console serves the web console: pages that say what is behind, since when and why, and forms that fix it.
//
// It has no data and no rights of its own. A page makes calls of the API through [Node], with the credential of whoever
// is signed in, so rights, quotas, the memory budget and the audit log apply as they do to any client.
//
// To add a page, give it a route in console.go, a handler that returns a view, and a file in templates:
//
//   - The file defines the template "main". Its dot is the view, so .Data is what the handler has gathered, and the
//     exported fields and methods of request are there too. Templates in templates/frame are known to all pages.
//   - Whatever a user or a worker has chosen goes through the function text, lines or plain.
//   - A template named "live:ID" must write exactly one element with that id, and is given the view as its dot. While
//     the page is open, its handler runs again every few seconds, and the elements that have changed are sent.
//   - A change is a route with a post handler, which only runs with a valid CSRF token. [confirmed] puts a question
//     before it, and lets each form make its change only once.
package console
