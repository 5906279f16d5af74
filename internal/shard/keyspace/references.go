package keyspace

// The row of a task's body changes its space and key as the task goes through its states. A large body is therefore stored in
// Bodies, under one key for its whole life, and the row that moves is only a reference to it. Views and backups follow references,
// so their readers never see one. A write function does, and so does the move of a bucket.

// Reference is the whole value of such a row. No body begins with this byte.
const Reference = "\xff"

// seqLen is the length of a task's sequence number, with which the keys of its body end.
const seqLen = 8

// MayRefer reports whether the rows of a space can be references.
func (s Space) MayRefer() bool { return s == Backlog || s == Deferred || s == KeptBodies }

// IsReference reports whether a row stands for one in Bodies.
func IsReference(s Space, key, value []byte) bool {
	return string(value) == Reference && s.MayRefer() && len(key) >= UIDLen+seqLen
}

// AppendReferredKey appends the key in Bodies that belongs to the key of a reference.
func AppendReferredKey(b, key []byte) []byte {
	b = append(b, key[:UIDLen]...)
	return append(b, key[len(key)-seqLen:]...)
}
