package steps

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/digest"
)

// digestsOf returns what identifies each child in a replay. fmt prints maps in the order of their keys.
func digestsOf(children []Child) []string {
	digests := make([]string, len(children))
	for i, c := range children {
		digests[i] = hash("%q%s", c.Task.Kind, c.Task.Payload) + "." + hash("%q%q%q", c.Queue, c.Task.Key, c.Task.FairnessKey) + "." + hash("%q", c.Task.Headers)
	}
	return digests
}

func hash(format string, values ...any) string {
	sum := sha256.Sum256(fmt.Appendf(nil, format, values...))
	return base64.RawURLEncoding.EncodeToString(sum[:9])
}

// match returns the entry of each child.
func (r *run) match(name string, children []Child, entries []*v1.Step) []*v1.Step {
	recorded := make([]string, len(entries))
	for i, s := range entries {
		recorded[i] = s.GetDigest()
	}
	indexes, changed := digest.Match(recorded, r.KeyDigests(digestsOf(children), entries))
	if changed {
		r.WarnOnTask("the kinds or payloads of children differ from the first run, so they are matched by position", "step", name)
	}
	matched := make([]*v1.Step, len(entries))
	for i, index := range indexes {
		matched[i] = entries[index]
	}
	return matched
}
