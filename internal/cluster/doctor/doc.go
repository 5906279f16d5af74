// Package doctor judges the facts that `switchyard doctor` has gathered about a cluster. It does no I/O and reads no
// clock. Nodes serve their own facts, a [Node], at [NodePath].
package doctor
