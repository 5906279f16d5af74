package valuecodec

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
)

// Codec is switchyard.ValueCodec.
type Codec interface {
	Name() string
	Encode(ctx context.Context, data []byte) ([]byte, error)
	Decode(ctx context.Context, data []byte) ([]byte, error)
}

// ErrInvalid marks the errors that another try would repeat.
var ErrInvalid = errors.New("the value is invalid")

// ErrDestroyed marks the errors of a key that is gone for good. It is also an ErrInvalid.
var ErrDestroyed error = destroyedError{}

type destroyedError struct{}

func (destroyedError) Error() string { return "the key was destroyed" }
func (destroyedError) Unwrap() error { return ErrInvalid }

// Value is data in a format.
type Value struct {
	Data   []byte
	Format v1.PayloadFormat
}

// formatBytes has the first byte of a frame for each format.
const formatBytes = "btj"

// Chain has the codecs of a client, in the order of encoding.
type Chain []Codec

// Check returns why a client cannot use the chain.
func (c Chain) Check() error {
	if len(c) > envelope.MaxCodecs {
		return fmt.Errorf("there are %d value codecs, but at most %d are allowed", len(c), envelope.MaxCodecs)
	}
	for i, codec := range c {
		switch {
		case codec == nil:
			return errors.New("a value codec is nil")
		case !envelope.ValidName(codec.Name()):
			return fmt.Errorf("the name of the value codec %q must be 1 to 64 letters, digits, dots, hyphens and underscores", codec.Name())
		case c[:i].named(codec.Name()) != nil:
			return fmt.Errorf("two value codecs have the name %q", codec.Name())
		case envelope.IsEncryption(codec.Name()) && c[:i].named(envelope.Offload) != nil:
			return errors.New("encryption must come before offloading, or the store would get plain values")
		}
	}
	return nil
}

func (c Chain) named(name string) Codec {
	for _, codec := range c {
		if codec.Name() == name {
			return codec
		}
	}
	return nil
}

// reader returns the codec that decodes what is stored under a name, or nil.
func (c Chain) reader(name string) Codec {
	if codec := c.named(name); codec != nil {
		return codec
	}
	for _, codec := range c {
		if other := otherVersion(codec); other.Name() == name {
			return other
		}
	}
	return nil
}

// otherVersion returns the version that the built-in encryption reads but does not write. Any other codec has only one.
func otherVersion(codec Codec) Codec {
	if builtIn, ok := codec.(interface{ OtherVersion() Codec }); ok {
		return builtIn.OtherVersion()
	}
	return codec
}

// Encode returns the stored form of a value.
func (c Chain) Encode(ctx context.Context, v Value, info api.ValueInfo) (Value, error) {
	return c.encode(ctx, v, info, nil)
}

func (c Chain) encode(ctx context.Context, v Value, info api.ValueInfo, digests []string) (Value, error) {
	data := frame(v)
	e := envelope.Envelope{Codecs: make([]string, 0, envelope.MaxCodecs), Digests: digests}
	for _, codec := range c {
		if codec.Name() == envelope.Offload && staysInline(info.Role) {
			continue
		}
		encoded, err := call(func() ([]byte, error) {
			if forTask, ok := codec.(taskCodec); ok {
				return forTask.EncodeFor(ctx, data, info)
			}
			return codec.Encode(ctx, data)
		})
		if err != nil {
			return Value{}, fmt.Errorf("codec %s: %w", codec.Name(), err)
		}
		if encoded == nil {
			continue
		}
		data = encoded
		e.Codecs = append(e.Codecs, codec.Name())
		if codec.Name() == envelope.Encryption2 {
			header, _, _ := envelope.CutHeader(data)
			e.Tenant = header.Tenant
		}
	}
	if len(e.Codecs) == 0 && !envelope.Resembles(v.Data) {
		return v, nil
	}
	return Value{e.Marshal(data), v1.PayloadFormat_PAYLOAD_FORMAT_JSON}, nil
}

// staysInline reports whether values of a role are never offloaded. They are small, and nothing would list their objects.
func staysInline(role api.ValueRole) bool {
	return role == api.RoleStream || role == api.RoleLog || role == api.RoleError
}

// EncodesInline reports whether a codec takes part in values that are never offloaded.
func (c Chain) EncodesInline() bool {
	return slices.ContainsFunc(c, func(codec Codec) bool { return codec.Name() != envelope.Offload })
}

func frame(v Value) []byte { return slices.Concat([]byte{formatBytes[v.Format]}, v.Data) }

// Decode returns the value that a stored one stands for.
func (c Chain) Decode(ctx context.Context, stored Value, role api.ValueRole) (Value, error) {
	e, isEnvelope := envelope.Parse(stored.Data)
	if !isEnvelope || stored.Format == v1.PayloadFormat_PAYLOAD_FORMAT_TEXT {
		return stored, c.accepts(nil)
	}
	if err := c.accepts(e.Codecs); err != nil {
		return Value{}, err
	}
	data, err := e.Data()
	if err != nil {
		return Value{}, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	for _, name := range slices.Backward(e.Codecs) {
		if name == envelope.Encryption2 {
			if err := checkHeader(data, role, e); err != nil {
				return Value{}, err
			}
		}
		data, err = call(func() ([]byte, error) { return c.reader(name).Decode(ctx, data) })
		if err != nil {
			return Value{}, fmt.Errorf("codec %s: %w", name, err)
		}
	}
	if len(data) == 0 || strings.IndexByte(formatBytes, data[0]) < 0 {
		return Value{}, fmt.Errorf("%w: its content has no known format", ErrInvalid)
	}
	return Value{data[1:], v1.PayloadFormat(strings.IndexByte(formatBytes, data[0]))}, nil
}

// accepts returns why the chain does not decode a value to which these codecs were applied.
func (c Chain) accepts(applied []string) error {
	for _, name := range applied {
		if c.reader(name) == nil {
			return fmt.Errorf("it needs the value codec %.64q, which this client does not have", name)
		}
	}
	for _, codec := range c {
		optional, ok := codec.(interface{ Required() bool })
		if ok && optional.Required() && !slices.Contains(applied, codec.Name()) && !slices.Contains(applied, otherVersion(codec).Name()) {
			return fmt.Errorf("%w: this client refuses plain values, and it has not passed the codec %s", ErrInvalid, codec.Name())
		}
	}
	return nil
}

// call keeps a panic in a user's codec or store from ending the worker.
func call(f func() ([]byte, error)) (_ []byte, err error) {
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("panic: %v", value)
		}
	}()
	return f()
}
