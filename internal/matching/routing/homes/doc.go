// Package homes adds each task in the one partition that may accept it, even while the number of partitions changes.
//
// Only its home accepts an id, and only after its former homes have confirmed the placement and do not have it. "Routing
// by task ID" in docs/partitions.md explains why that recognises every repeated add.
//
// A task with a key or a unique value goes where that is: keys.go carries out what package keyhome decides, and strays.go
// answers its questions.
package homes
