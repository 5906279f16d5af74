package raftrpc

import (
	"crypto/rand"
	"encoding/hex"
	"strings"

	"github.com/hashicorp/raft"
)

// identityMark stands between a member's name and what tells it from earlier members of
// that name.
const identityMark = "#"

// NewIdentity returns the identity of a member that begins without data: its name and 64
// random bits. Raft knows members by their identities only. A member that lost its data
// also lost what it had promised, such as a vote or that it keeps an entry; under a new
// identity nobody counts on those promises, and a master from before the loss cannot take
// its word for that of the member it knew.
func NewIdentity(name string) string {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return name + identityMark + hex.EncodeToString(b[:])
}

// NameOf returns the name in an identity.
func NameOf(identity string) string {
	if i := strings.LastIndex(identity, identityMark); i >= 0 {
		return identity[:i]
	}
	return identity
}

// IsFor tells whether the member of an identity takes a message that names to as its receiver.
// It must be the very identity, not only the name: that keeps a master from before a loss of
// data from taking the word of an empty member for that of the one that it knew.
func IsFor(to, identity string) bool { return to == identity }

// identityBytes is how much longer than its name an identity is.
const identityBytes = len(identityMark) + 16

func nameOf(id raft.ServerID) string { return NameOf(string(id)) }

// noVoteMark ends the address of a member that is not to vote.
const noVoteMark = "/no-vote"

// ServerAddress returns what a group keeps as the address of a member. Besides where the
// member was last said to be reachable, it holds what Raft has no field for: whether the
// member is to vote once it can, so that every master knows it. The identity makes it
// unique, as Raft demands also while a member that lost its data is being replaced.
func ServerAddress(address, identity string, votes bool) raft.ServerAddress {
	a := address + identityMark + strings.TrimPrefix(identity, NameOf(identity)+identityMark)
	if !votes {
		a += noVoteMark
	}
	return raft.ServerAddress(a)
}

// AddressOf returns where a member was last said to be reachable, host:port.
func AddressOf(a raft.ServerAddress) string {
	address, _, _ := strings.Cut(string(a), identityMark)
	return address
}

// WantsVote tells whether a member is to vote once it can.
func WantsVote(s raft.Server) bool {
	// A bare address is from a release in which members kept the vote that they were given.
	if !strings.Contains(string(s.Address), identityMark) {
		return s.Suffrage == raft.Voter
	}
	return !strings.HasSuffix(string(s.Address), noVoteMark)
}
