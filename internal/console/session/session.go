package session

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"sync"
	"time"
)

// Limits of a Store.
const (
	// Lifetime is how long a session lasts, however much it is used.
	Lifetime = 12 * time.Hour
	// Max is the number of sessions. Beyond it, the owner with the most loses its oldest.
	Max = 1000
)

// Session is a browser that has shown a credential. It does not change.
type Session struct {
	// Credential is the key or token. It must be checked again for every request.
	Credential string
	// Label is what its owner is called on pages, if not by the name of the identity.
	Label string
	// Life ends with the session.
	Life context.Context

	owner  string
	number uint64
	end    context.CancelFunc
}

// Store has the sessions. The zero value is empty, and it is safe for concurrent use.
type Store struct {
	mu sync.Mutex
	// The keys are hashes, so that the time of a lookup says nothing about IDs.
	byID map[[sha256.Size]byte]*Session
	made uint64
}

// Begin starts a session and returns its secret ID. The owner is what all sessions of one identity have in common.
func (s *Store) Begin(owner, label, credential string) string {
	id := rand.Text()
	life, end := context.WithTimeout(context.Background(), Lifetime)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID == nil {
		s.byID = map[[sha256.Size]byte]*Session{}
	}
	s.made++
	s.byID[sha256.Sum256([]byte(id))] = &Session{Credential: credential, Label: label, Life: life, owner: owner, number: s.made, end: end}
	s.trim()
	return id
}

// trim removes the sessions that have ended, and one more if there are still too many.
func (s *Store) trim() {
	held := map[string]int{}
	for key, session := range s.byID {
		if session.Life.Err() != nil {
			delete(s.byID, key)
		} else {
			held[session.owner]++
		}
	}
	if len(s.byID) <= Max {
		return
	}
	var loser *Session
	var loserKey [sha256.Size]byte
	for key, c := range s.byID {
		if loser == nil || held[c.owner] > held[loser.owner] || held[c.owner] == held[loser.owner] && c.number < loser.number {
			loser, loserKey = c, key
		}
	}
	loser.end()
	delete(s.byID, loserKey)
}

// Find returns the session with an ID, or nil if there is none or it has ended.
func (s *Store) Find(id string) *Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	if found := s.byID[sha256.Sum256([]byte(id))]; found != nil && found.Life.Err() == nil {
		return found
	}
	return nil
}

// End ends the session with an ID, if there is one.
func (s *Store) End(id string) {
	key := sha256.Sum256([]byte(id))
	s.mu.Lock()
	defer s.mu.Unlock()
	if found := s.byID[key]; found != nil {
		found.end()
		delete(s.byID, key)
	}
}
