package rows

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Body is a task as its producer described it. It is written once; what happens to the task later is recorded in the
// rows beside it.
type Body struct {
	ID      routing.TaskID
	AddedAt int64 // unix nanoseconds
	RunAt   int64 // unix nanoseconds; 0: at once
	// ExpiresAt is the end of the task's time to live in unix nanoseconds, or 0. It only counts until the first lease.
	ExpiresAt   int64
	MaxAttempts int32 // 0: the queue's
	LeaseTime   int64 // nanoseconds; 0: the queue's
	Priority    uint8 // 1 to MaxPriority; 0: DefaultPriority
	Weight      float32
	FairKey     string       // at most MaxFairKey bytes
	Retry       *RetryPolicy // nil: the queue's
	Constraints *Constraints // nil: a plain task
	Kind        string
	Headers     []Header
	Payload     []byte
	Format      uint8 // of the payload: a v1.PayloadFormat, or FormatJSONBytes
	Extensions  Extensions
}

// Header is a key with its value, both chosen by the producer.
type Header struct{ Key, Value string }

// RetryPolicy decides how long a task waits after a failed attempt. In a task's own policy, zero fields and a Jitter
// of -1 stand for the queue's settings; see Over.
type RetryPolicy struct {
	Initial, Max time.Duration // before the second attempt, and at most
	// Multiplier is the growth of the pause with each attempt. Jitter, 0 to 1, is the part of the pause that is random.
	Multiplier, Jitter float64
}

// NoBackoff is the Initial of a policy without pauses.
const NoBackoff time.Duration = -1

// Flags in the second byte of a stored body say which optional fields it has. The exported ones let the partition see
// from one byte that a task has no settings of its own, which saves decoding most bodies.
const (
	bodyRunAt = 1 << iota
	bodyExpires
	BodyMaxAttempts
	BodyLeaseTime
	BodyRetry
	bodyHeaders
)

// formatShift is where the two bits are that hold the payload's format. A server that does not know them takes the
// payload as bytes.
const formatShift = 6

// FormatJSONBytes is the format of JSON that was added as bytes. It needs feature.JSONBytes.
const FormatJSONBytes = 3

// MaxFormat is the largest format of a payload that can be stored.
const MaxFormat = FormatJSONBytes

// Append appends the stored form of t.
func (t *Body) Append(b []byte) []byte {
	var flags byte
	set := func(f byte, on bool) {
		if on {
			flags |= f
		}
	}
	set(bodyRunAt, t.RunAt != 0)
	set(bodyExpires, t.ExpiresAt != 0)
	set(BodyMaxAttempts, t.MaxAttempts != 0)
	set(BodyLeaseTime, t.LeaseTime != 0)
	set(BodyRetry, t.Retry != nil)
	set(bodyHeaders, len(t.Headers) > 0)
	flags |= min(t.Format, MaxFormat) << formatShift
	version := byte(FormatV1)
	if t.Priority != 0 || t.FairKey != "" || t.Weight != 0 {
		version = formatV2
	}
	if t.Constraints != nil {
		version = formatV3
	}
	if t.Extensions != "" {
		version = extendedBody
	}
	// The fields that the partition reads for every task come first, at fixed offsets or close to them, so that
	// BodyID, BodyAddedAt, BodyExpiresAt and BodyShare do not have to decode the rest. A new field is an extension.
	b = append(b, version, flags)
	b = append(b, t.ID[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(t.AddedAt))
	if t.ExpiresAt != 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(t.ExpiresAt))
	}
	if t.RunAt != 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(t.RunAt))
	}
	if version >= formatV2 {
		b = append(b, t.Priority)
		b = binary.BigEndian.AppendUint32(b, math.Float32bits(t.Weight))
		// The length fits into a byte, because package matching cuts keys to MaxFairKey.
		b = append(b, byte(len(t.FairKey)))
		b = append(b, t.FairKey...)
	}
	if version == extendedBody {
		b = appendFlag(appendString(b, string(t.Extensions)), t.Constraints != nil)
	}
	if t.Constraints != nil {
		b = t.Constraints.Append(b)
	}
	if t.MaxAttempts != 0 {
		b = binary.AppendUvarint(b, uint64(t.MaxAttempts))
	}
	if t.LeaseTime != 0 {
		b = binary.AppendUvarint(b, uint64(t.LeaseTime))
	}
	if r := t.Retry; r != nil {
		b = binary.AppendUvarint(b, uint64(r.Initial))
		b = binary.AppendUvarint(b, uint64(r.Max))
		b = binary.BigEndian.AppendUint64(b, math.Float64bits(r.Multiplier))
		b = binary.BigEndian.AppendUint64(b, math.Float64bits(r.Jitter))
	}
	b = appendString(b, t.Kind)
	if len(t.Headers) > 0 {
		b = binary.AppendUvarint(b, uint64(len(t.Headers)))
		for _, h := range t.Headers {
			b = appendString(b, h.Key)
			b = appendString(b, h.Value)
		}
	}
	// The payload is last and needs no length, so Decode can return it without a copy.
	return append(b, t.Payload...)
}

// BodyID reads the id of a stored body. It also checks the version and the minimum length, so the other functions that
// read single fields may be called only if it has succeeded.
func BodyID(b []byte) (id routing.TaskID, err error) {
	// All versions start with the same 26 bytes, which end with the id and the time of the add.
	if len(b) < 26 || b[0] < FormatV1 || b[0] > extendedBody {
		return id, Corrupt("task body")
	}
	copy(id[:], b[2:18])
	return id, nil
}

// BodyShare reads what decides the position of a task: priority, fairness key and weight, with the defaults filled in.
// key aliases b.
func BodyShare(b []byte) (priority uint8, key []byte, weight float32) {
	if b[0] < formatV2 {
		return DefaultPriority, nil, 1
	}
	at := shareAt(b)
	// There is no error to return, because this runs in the middle of matching. A damaged body is treated like a plain
	// one here; Decode reports it when the task is handed out.
	if len(b) < at+6 || len(b) < at+6+int(b[at+5]) {
		return DefaultPriority, nil, 1
	}
	priority, weight = b[at], math.Float32frombits(binary.BigEndian.Uint32(b[at+1:]))
	// The priority is used as an index, so it must be in range whatever the row says.
	if priority == 0 || priority > MaxPriority {
		priority = DefaultPriority
	}
	if !(weight > 0) {
		weight = 1
	}
	return priority, b[at+6 : at+6+int(b[at+5])], weight
}

// shareAt returns the offset of the fields that BodyShare reads.
func shareAt(b []byte) int {
	// The fields before these have a fixed size, so skipping them needs only the flags.
	at := 26
	if b[1]&bodyExpires != 0 {
		at += 8
	}
	if b[1]&bodyRunAt != 0 {
		at += 8
	}
	return at
}

// BodyAddedAt reads when the task of a stored body was added, in unix nanoseconds.
func BodyAddedAt(b []byte) int64 { return int64(binary.BigEndian.Uint64(b[18:])) }

// SetBodyAddedAt changes the time in a stored body in place. The body is encoded before the partition decides which
// time counts.
func SetBodyAddedAt(b []byte, t int64) { binary.BigEndian.PutUint64(b[18:], uint64(t)) }

// BodyExpiresAt reads the end of the time to live of a stored body in unix nanoseconds, or 0 if there is none.
func BodyExpiresAt(b []byte) int64 {
	// BodyID has checked only the length of the fields that every body has.
	if b[1]&bodyExpires == 0 || len(b) < 34 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(b[26:]))
}

// BodyWithExpiry returns a copy of a stored body whose time to live ends at another time, or never if that is 0.
func BodyWithExpiry(body []byte, at int64) []byte {
	rest := body[26:]
	if body[1]&bodyExpires != 0 {
		rest = rest[8:]
	}
	out := append(make([]byte, 0, len(body)+8), body[:26]...)
	if out[1] &^= bodyExpires; at != 0 {
		out[1] |= bodyExpires
		out = binary.BigEndian.AppendUint64(out, uint64(at))
	}
	return append(out, rest...)
}

// BodyKind reads the kind of a stored body without allocating. The result aliases b, and is empty if b is damaged.
func BodyKind(b []byte) []byte {
	// The kind comes after all fields whose length varies, so each of those that are there has to be skipped.
	r := afterConstraints(b)
	if b[1]&BodyMaxAttempts != 0 {
		r.uvarint()
	}
	if b[1]&BodyLeaseTime != 0 {
		r.uvarint()
	}
	if b[1]&BodyRetry != 0 {
		r.uvarint()
		r.uvarint()
		r.Bytes(8 + 8)
	}
	return r.strBytes()
}

// BodyAttempts reads the MaxAttempts of a stored body without allocating.
func BodyAttempts(b []byte) int32 {
	if b[1]&BodyMaxAttempts == 0 {
		return 0
	}
	r := afterConstraints(b)
	return int32(r.uvarint())
}

func afterConstraints(b []byte) Reader {
	r := Reader{Rest: b}
	r.Bytes(shareAt(b))
	if b[0] >= formatV2 {
		r.Bytes(1 + 4)
		r.Bytes(int(r.Byte()))
	}
	if _, constrained := r.beforeConstraints(b[0]); constrained {
		skipConstraints(&r)
	}
	return r
}

// beforeConstraints reads what a body of a version has between its fairness key and its constraints, and reports whether constraints follow.
func (r *Reader) beforeConstraints(version byte) (extensions []byte, constrained bool) {
	if version != extendedBody {
		return nil, version == formatV3
	}
	return r.strBytes(), r.Byte() != 0
}

// Decode replaces t by the stored body b. The payload aliases b.
func (t *Body) Decode(b []byte) error {
	*t = Body{}
	if len(b) < 2 || b[0] < FormatV1 || b[0] > extendedBody {
		return Corrupt("task body")
	}
	flags := b[1]
	r := Reader{Rest: b[2:]}
	copy(t.ID[:], r.Bytes(16))
	t.AddedAt = int64(r.U64())
	if flags&bodyExpires != 0 {
		t.ExpiresAt = int64(r.U64())
	}
	if flags&bodyRunAt != 0 {
		t.RunAt = int64(r.U64())
	}
	if b[0] >= formatV2 {
		t.Priority = r.Byte()
		t.Weight = math.Float32frombits(r.U32())
		t.FairKey = string(r.Bytes(int(r.Byte())))
	}
	extensions, constrained := r.beforeConstraints(b[0])
	if t.Extensions = r.extensions(extensions); constrained {
		t.Constraints = readConstraints(&r)
	}
	if flags&BodyMaxAttempts != 0 {
		t.MaxAttempts = int32(r.uvarint())
	}
	if flags&BodyLeaseTime != 0 {
		t.LeaseTime = int64(r.uvarint())
	}
	if flags&BodyRetry != 0 {
		t.Retry = &RetryPolicy{Initial: time.Duration(r.uvarint()), Max: time.Duration(r.uvarint())}
		t.Retry.Multiplier = math.Float64frombits(r.U64())
		t.Retry.Jitter = math.Float64frombits(r.U64())
	}
	t.Kind = r.str()
	if flags&bodyHeaders != 0 {
		// A header takes at least two bytes. A larger number is damage, and must not decide how much memory is
		// allocated.
		n := r.uvarint()
		if n > uint64(len(r.Rest)) {
			return Corrupt("task body headers")
		}
		t.Headers = make([]Header, n)
		for i := range t.Headers {
			t.Headers[i] = Header{r.str(), r.str()}
		}
	}
	// Whatever is left is the payload, so a body can only be too short, never too long.
	if r.Bad {
		return Corrupt("task body")
	}
	t.Payload, t.Format = r.Rest, flags>>formatShift
	return nil
}

// Over returns q with every field replaced that p sets.
func (p *RetryPolicy) Over(q RetryPolicy) RetryPolicy {
	if p.Initial != 0 {
		q.Initial = p.Initial
	}
	if p.Max > 0 {
		q.Max = p.Max
	}
	if p.Multiplier > 0 {
		q.Multiplier = p.Multiplier
	}
	// A jitter of 0 is a setting: no randomness. That is why -1 stands for "not set".
	if p.Jitter >= 0 {
		q.Jitter = p.Jitter
	}
	return q
}

// Head is what a search compares of a body. Its slices alias the body, so reading it allocates nothing.
type Head struct {
	ExpiresAt          int64 // as in Body
	Kind, Key, FairKey []byte
	headers            []byte // names and values in turn, each with its length
	extensions         []byte
	size               int // of the body without its payload
}

// read replaces h by the head of a stored body. It skips the fields in the order of Body.Append.
func (h *Head) read(b []byte) error {
	if _, err := BodyID(b); err != nil {
		return err
	}
	*h = Head{ExpiresAt: BodyExpiresAt(b)}
	version, flags := b[0], b[1]
	r := Reader{Rest: b}
	r.Bytes(shareAt(b))
	if version >= formatV2 {
		r.Bytes(1 + 4) // priority and weight
		h.FairKey = r.Bytes(int(r.Byte()))
	}
	var constrained bool
	if h.extensions, constrained = r.beforeConstraints(version); constrained {
		h.Key = skipConstraints(&r)
	}
	if flags&BodyMaxAttempts != 0 {
		r.uvarint()
	}
	if flags&BodyLeaseTime != 0 {
		r.uvarint()
	}
	if flags&BodyRetry != 0 {
		r.uvarint()
		r.uvarint()
		r.Bytes(2 * 8)
	}
	h.Kind = r.strBytes()
	if flags&bodyHeaders != 0 {
		n := r.uvarint()
		all := r.Rest
		// A damaged count ends the loop as soon as the row is used up.
		for ; n > 0 && !r.Bad; n-- {
			r.strBytes()
			r.strBytes()
		}
		h.headers = all[:len(all)-len(r.Rest)]
	}
	if r.Bad {
		return Corrupt("task body")
	}
	h.size = len(b) - len(r.Rest)
	return nil
}

// Header returns the value of a header, and whether the task has it.
func (h *Head) Header(name string) (value []byte, ok bool) {
	for r := (Reader{Rest: h.headers}); len(r.Rest) > 0 && !r.Bad; {
		if key, value := r.strBytes(), r.strBytes(); string(key) == name {
			return value, true
		}
	}
	return nil, false
}

func appendText(b, text []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}

// Options are the settings of a task that are stored as extensions of its body and of its lease, in nanoseconds. Zero stands
// for the queue's setting, except that a lease has the timeout that applies.
type Options struct {
	Timeout, KeepResult int64
	KeepCompleted       int64 // negative: not at all
}

// Options returns the options among the extensions of a body or a lease.
func (e Extensions) Options() (o Options) {
	if e == "" {
		return o
	}
	value, _ := e.Get(tagOptions)
	r := Reader{Rest: value}
	return Options{r.varint(), r.varint(), r.varint()}
}

// WithOptions returns e with these options.
func (e Extensions) WithOptions(o Options) Extensions {
	if o == (Options{}) {
		return e
	}
	return e.With(tagOptions, binary.AppendVarint(binary.AppendVarint(binary.AppendVarint(nil, o.Timeout), o.KeepResult), o.KeepCompleted))
}

// BodyOptions reads the options of a stored body.
func BodyOptions(b []byte) Options {
	var h Head
	if b[0] != extendedBody || h.read(b) != nil {
		return Options{}
	}
	return Extensions(h.extensions).Options()
}

// Parent is a task that another one names in its field after.
type Parent struct {
	ID         routing.TaskID
	Queue, Key string
}

// SetParents stores the parents of a task with it, for its worker.
func (t *Body) SetParents(all []Parent) {
	var b []byte
	for _, p := range all {
		b = appendString(appendString(append(b, p.ID[:]...), p.Queue), p.Key)
	}
	t.Extensions = t.Extensions.With(tagAfter, b)
}

// Parents returns what SetParents has stored.
func (t *Body) Parents() (all []Parent) {
	value, _ := t.Extensions.Get(tagAfter)
	for r := (Reader{Rest: value}); len(r.Rest) > len(routing.TaskID{}) && !r.Bad; {
		all = append(all, Parent{routing.TaskID(r.Bytes(16)), r.str(), r.str()})
	}
	return all
}

// MarkMembers notes that a task with parents waits for the members of a batch too.
func (t *Body) MarkMembers() { t.Extensions = t.Extensions.With(tagMembers, []byte{1}) }

// HasUnlistedParents reports whether the task waits for others than its Parents.
func (t *Body) HasUnlistedParents() bool {
	if !t.Constraints.Has(FlagWaits) {
		return false
	}
	_, listed := t.Extensions.Get(tagAfter)
	_, members := t.Extensions.Get(tagMembers)
	return members || !listed
}

// Backoff returns the pause after a failed attempt. It grows exponentially, and a part of it depends on random, which is in [0, 1), so that
// tasks that failed together are not retried together.
func (p *RetryPolicy) Backoff(attempt int32, random float64) time.Duration {
	if p.Initial == NoBackoff {
		return 0
	}
	d := float64(p.Initial) * math.Pow(p.Multiplier, float64(attempt-1))
	// Written this way round, the condition also holds if the power has overflowed to infinity or become NaN.
	if !(d < float64(p.Max)) {
		d = float64(p.Max)
	}
	return time.Duration(d - d*p.Jitter*random)
}
