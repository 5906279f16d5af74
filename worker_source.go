package switchyard

// source is one of a worker's queues.
type source struct {
	worker *Worker
	queue  string
	// prefix is the encoded start of each request.
	prefix []byte
	seen   queueSeen
	kinds  pollKinds
	// Each queue has its own requests, so that one whose node is down does not hold up the others.
	complete, fail, releases resultQueue
	watch                    leaseWatch
}

func (w *Worker) addSource(queue string, handler Handler) {
	s := &source{worker: w, queue: queue, prefix: appendQueuePrefix(nil, w.client.opts.namespace, queue)}
	s.kinds.init(handler, &w.opts)
	w.results.connect(s)
	w.sources = append(w.sources, s)
}
