package audit

import "time"

// Told is what the users have asked for, with the statuses of the answers.
type Told struct {
	Messages []Message
	Clicks   []Click
	Uploads  []Upload
}

// A Message was sent to a chat.
type Message struct {
	ID, Chat, Text string
	// Refund is the amount that it asks for, or 0.
	Refund   int
	Training bool
	Status   int
}

// A Click was made on the link that asks to approve the refund of a message.
type Click struct {
	Message  string
	Approved bool
	// At is when the request began.
	At     time.Time
	Status int
}

// An Upload is a document.
type Upload struct {
	ID, Tenant, Name, Run string
	Lines                 []string
	Status                int
	// Chunks is how many it has according to the application, or 0 if it is not ready.
	Chunks int
}

// The calls that the provider records.
const (
	Embed    = "embed"
	Index    = "index"
	Complete = "complete"
	Ask      = "ask"
	Refund   = "refund"
	Reply    = "reply"
	Archive  = "archive"
)

// A Call is an entry of the provider's record; see the example's README.
type Call struct {
	Number    int
	Time      float64
	Call, Key string
	Status    int
	// Repeated says that its key has succeeded before, so that it has had no effect.
	Repeated bool
	// Tokens is 0 unless it goes to the model.
	Tokens int
	Body   Body
}

// Body has the fields of all requests.
type Body struct {
	Tenant, Chat, Message, Document, Text, Link string
	Amount                                      int
	Training                                    bool
	Vectors                                     [][4]int
	Inputs                                      []struct{ Key, Tenant string }
}

// At returns when it arrived.
func (c Call) At() time.Time { return time.UnixMicro(int64(c.Time * 1e6)) }
