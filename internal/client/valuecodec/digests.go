package valuecodec

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// digests returns one digest for each key, that of the current key first, or nil if no codec has keys.
func (c Chain) digests(data []byte) []string {
	for _, codec := range c {
		if keyed, ok := codec.(interface{ Digests(data []byte) []string }); ok {
			return keyed.Digests(data)
		}
	}
	return nil
}

// EncodeSignal is Encode with digests, by which the server recognises a repeated signal. They cover the task and the name, so that
// they do not show which tasks have got equal values.
func (c Chain) EncodeSignal(ctx context.Context, name string, v Value, info api.ValueInfo) (Value, error) {
	var compact bytes.Buffer
	if v.Format == v1.PayloadFormat_PAYLOAD_FORMAT_JSON && json.Compact(&compact, v.Data) == nil {
		v.Data = compact.Bytes()
	}
	return c.encode(ctx, v, info, c.digests(fmt.Appendf(nil, "signal\n%s\n%s\n%s", strings.ToLower(info.ID), name, frame(v))))
}

// keyTags returns what the digests of children start with under each key.
func (c Chain) keyTags() (tags []string) {
	for _, digest := range c.digests([]byte("key")) {
		tags = append(tags, fmt.Sprintf("%.6s~", digest))
	}
	return tags
}

func indexOfTag(tags []string, digest string) int {
	return slices.IndexFunc(tags, func(tag string) bool { return strings.HasPrefix(digest, tag) })
}

// CheckChildDigest returns an error if a child was recorded under a key that the chain lacks. Matching it by its position instead
// could give it the result of another.
func (c Chain) CheckChildDigest(digest string) error {
	if strings.Contains(digest, "~") && indexOfTag(c.keyTags(), digest) < 0 {
		return errors.New("its children were recorded under a key that this client does not have")
	}
	return nil
}

// KeyChildDigests hides the hashes of the payloads in the digests of a step's children. It uses the same key as their entries, which
// must have passed CheckChildDigest, or the current key if there are none yet.
func (c Chain) KeyChildDigests(digests []string, entries []*v1.Step) []string {
	tags := c.keyTags()
	key := 0
	if len(entries) > 0 {
		key = indexOfTag(tags, entries[0].GetDigest())
	}
	if len(tags) == 0 || key < 0 {
		return digests
	}
	keyed := make([]string, len(digests))
	for i, digest := range digests {
		payload, rest, _ := strings.Cut(digest, ".")
		keyed[i] = tags[key] + c.digests([]byte("child\n" + payload))[key] + "." + rest
	}
	return keyed
}
