// Package examples holds small complete programs, one per directory: hello, typed and webapp use the task queue,
// grpcclient and httpclient the client stack, with servers of their own, and bands the sharded store, with nodes of its
// own that have functions for its table. In polyglot, programs in JavaScript, Python and Go form an upload pipeline. In php, a web
// application without an SDK adds tasks in its transactions and gets them by push. The shop is one application in Django,
// TypeScript and Go, on a secure cluster. All of them stop gracefully on SIGTERM. The tests of this package build and run them, except webapp, which has its own, and
// polyglot, which "make browser" tests.
package examples
