// Package hostile builds what clients send that try to exhaust a node. It writes the protocols by hand, because their
// libraries behave well.
package hostile
