package transport

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
)

const (
	// keyFileEvery is how often the file of a key is read.
	keyFileEvery = time.Second
	maxKeyFile   = 64 << 10
	// keyTries allows for a call that has sent another key than it began with, because the file was read meanwhile.
	keyTries = 3
)

// KeyFileAttr names the file in what a KeyFile logs.
const KeyFileAttr = "key_file"

// KeyFile has the API key or token of a file that can change. Only the server can tell whether a new key is whole and valid,
// so the one before it is kept until the server has accepted the new one. It is safe for concurrent use.
type KeyFile struct {
	path   string
	logger *slog.Logger
	state  atomic.Pointer[keyState]

	mu     sync.Mutex // of those who change state
	inFile string     // the last key that was read
	broken bool       // the file was unusable at the last look
	warned bool       // of a refusal of inFile
}

type keyState struct {
	key, spare string
	readAt     time.Time
}

// OpenKeyFile reads the file. logger gets what is wrong with later versions of it.
func OpenKeyFile(path string, logger *slog.Logger) (*KeyFile, error) {
	key, err := ReadKey(path)
	if err != nil {
		return nil, err
	}
	f := &KeyFile{logger: logger, inFile: key}
	f.path, err = filepath.Abs(path)
	f.state.Store(&keyState{key: key, readAt: time.Now()})
	return f, err
}

// ReadKey returns the key in a file. Errors do not quote it.
func ReadKey(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxKeyFile+1))
	if err != nil {
		return "", err
	}
	if len(data) > maxKeyFile {
		return "", fmt.Errorf("%s is larger than %d bytes", path, maxKeyFile)
	}
	key, err := CleanKey(strings.TrimPrefix(string(data), "\uFEFF"))
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	if key == "" {
		return "", fmt.Errorf("%s is empty", path)
	}
	return key, nil
}

// Get returns the key to use. It is an APIKey.
func (f *KeyFile) Get(context.Context) (string, error) { return f.current().key, nil }

func (f *KeyFile) current() *keyState {
	if time.Since(f.state.Load().readAt) >= keyFileEvery && f.mu.TryLock() {
		defer f.mu.Unlock()
		f.reload()
	}
	return f.state.Load()
}

// reload needs the lock.
func (f *KeyFile) reload() {
	next := *f.state.Load()
	next.readAt = time.Now()
	defer f.state.Store(&next)
	if info, err := os.Stat(f.path); err == nil && !info.Mode().IsRegular() {
		return // A pipe can be read only once.
	}
	key, err := ReadKey(f.path)
	if err != nil && !f.broken {
		f.logger.Warn("cannot use the new API key; the old one stays in use", KeyFileAttr, f.path, "err", err)
	}
	f.broken = err != nil
	if err != nil || key == f.inFile {
		return
	}
	f.inFile = key
	f.warned = false
	if key != next.key {
		next.spare = next.key
		next.key = key
	}
}

// Renew is the Renewal of the file. It repeats a call whose key was refused, if there is another key.
func (f *KeyFile) Renew(call func() error) error {
	return AwaitRenewal(func() error {
		for try := 1; ; try++ {
			used := f.current()
			err := call()
			if err == nil && used.spare != "" {
				f.accepted(used.key)
			}
			if reason.Of(err) != reason.Unauthenticated || try == keyTries || !f.replace(used.key) {
				return err
			}
		}
	})
}

// replace reports whether there is another key than one that was refused.
func (f *KeyFile) replace(refused string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reload()
	s := f.state.Load()
	if s.key != refused {
		return true
	}
	if s.spare == "" {
		return false
	}
	if refused == f.inFile && !f.warned {
		f.warned = true
		f.logger.Warn("the server refuses the new API key; the old one stays in use", KeyFileAttr, f.path)
	}
	f.state.Store(&keyState{key: s.spare, spare: s.key, readAt: s.readAt})
	return true
}

func (f *KeyFile) accepted(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s := f.state.Load(); key == s.key && key == f.inFile {
		f.state.Store(&keyState{key: key, readAt: s.readAt})
	}
}
