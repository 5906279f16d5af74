// Package browser drives the built program and Chromium from outside, for the tests of the console and for its pictures.
//
//	node.go          calls a node over HTTP
//	tab.go           a browser tab that is used the way a person uses it
//	screenshots      the load of a company, and the pictures in docs/img
//
// It is a module of its own, so that programs that use the SDK do not depend on chromedp. "make browser" runs its tests.
package browser
