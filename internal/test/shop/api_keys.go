package shop

import (
	"encoding/json"
	"fmt"
	"os"
)

// Operator runs the program with the root key, and returns its output.
type Operator func(args ...string) (string, error)

// An APIKey is one that a program reads from a file.
type APIKey struct {
	Name, Rights, File string
}

// Issue creates a key, and puts it into the file.
func (k APIKey) Issue(operate Operator) error {
	key, err := operate("access", "key", "add", k.Name, "--can", k.Rights)
	if err != nil {
		return fmt.Errorf("creating a key: %w", err)
	}
	if err := os.WriteFile(k.File+".new", []byte(key), 0o600); err != nil {
		return err
	}
	return os.Rename(k.File+".new", k.File)
}

// Replace issues a new key, lets its program notice that, and revokes the old one.
func (k APIKey) Replace(operate Operator, pause func()) error {
	list, err := operate("access", "key", "list", "-o", "json")
	if err != nil {
		return err
	}
	var keys []struct{ ID, Name string }
	if err := json.Unmarshal([]byte(list), &keys); err != nil {
		return err
	}
	for _, old := range keys {
		if old.Name != k.Name {
			continue
		}
		if err := k.Issue(operate); err != nil {
			return err
		}
		pause()
		_, err := operate("access", "key", "revoke", old.ID)
		return err
	}
	return fmt.Errorf("there is no key named %s", k.Name)
}

// APIKeys returns those of the shop's programs.
func (s *Shop) APIKeys() []APIKey { return s.apiKeys }
