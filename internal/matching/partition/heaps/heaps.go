package heaps

// Of implements heap.Interface for elements in the order O.
type Of[T any, O Order[T]] []T

// Order says how the elements of a heap are ordered. It is implemented by types without fields, so that a heap is a
// slice and nothing else.
type Order[T any] interface {
	// Before reports whether a leaves the heap before b.
	Before(a, b T) bool
	// Moved is called with the position of an element whenever it changes, and with -1 when the element has left. An
	// element that may leave from the middle has to know its position.
	Moved(x T, pos int)
}

func (h Of[T, O]) Len() int { return len(h) }

func (h Of[T, O]) Less(i, j int) bool {
	var o O
	return o.Before(h[i], h[j])
}

func (h Of[T, O]) Swap(i, j int) {
	var o O
	h[i], h[j] = h[j], h[i]
	o.Moved(h[i], i)
	o.Moved(h[j], j)
}

func (h *Of[T, O]) Push(x any) {
	var o O
	o.Moved(x.(T), len(*h))
	*h = append(*h, x.(T))
}

func (h *Of[T, O]) Pop() any {
	var o O
	last := len(*h) - 1
	x := (*h)[last]
	clear((*h)[last:]) // for the garbage collector
	*h = (*h)[:last]
	o.Moved(x, -1)
	return x
}
