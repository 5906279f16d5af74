// Package network is TCP and UDP in memory, for tests in virtual time.
//
// It models what programs can notice of a real network. Data takes time, a full window blocks the writer, and a closed port
// refuses. What a [Fault] has dropped is sent again with TCP's exponential backoff, so a connection can stay silent for as long
// again as the fault has lasted. A machine that loses power closes nothing, and resets its old connections once it is back.
//
// The network has no goroutines: whoever waits for something sleeps until it is due. So pausing a process does not pause its
// kernel, which goes on accepting connections and buffering data.
package network
