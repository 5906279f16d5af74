package gateway

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/frontend"
)

// Whatever a request says is used, or the request is refused. The gateway by itself ignores the parameters of a URL when
// the method has a body, a body when it has none, and fields of a body that are in the path as well. So a redrive of one
// task by ?ids= would redrive all of them.

// useAll rejects a request if next would ignore part of it.
func useAll(next runtime.HandlerFunc, logger *slog.Logger) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, path map[string]string) {
		query, err := url.ParseQuery(r.URL.RawQuery)
		if err != nil {
			writeError(w, r, logger, unusable("query", "invalid query string: %v", err))
			return
		}
		for name := range query {
			if _, twice := path[name]; twice {
				writeError(w, r, logger, unusable(name, "%s is already in the path, so it cannot also be a query parameter", name))
				return
			}
		}
		if r.Method == http.MethodPost || r.Method == http.MethodPatch {
			r.Body = &requestBody{ReadCloser: r.Body, query: query, path: path}
			next(w, r, path)
			return
		}
		body, err := io.ReadAll(r.Body) // apiHandler has it in memory
		if body = bytes.TrimSpace(body); err != nil || len(body) > 0 && !bytes.Equal(body, []byte("{}")) {
			writeError(w, r, logger, unusable("body", "%s requests have no body; put the parameters into the URL", r.Method))
			return
		}
		if len(query) > 0 {
			r.Form = query
			w = &answerOfQuery{ResponseWriter: w, request: r, query: query, logger: logger}
		}
		next(w, r, path)
	}
}

func unusable(parameter, format string, args ...any) error {
	return reason.New(codes.InvalidArgument, reason.InvalidRequest, map[string]string{"parameter": parameter}, format, args...)
}

// answerOfQuery replaces the answer of a method that has not looked at the URL's parameters by an error. These methods
// only read, so it does no harm that they have run.
type answerOfQuery struct {
	http.ResponseWriter
	request *http.Request
	query   url.Values // strictQuery empties it
	logger  *slog.Logger
	refused bool
}

func (a *answerOfQuery) WriteHeader(status int) {
	for name := range a.query {
		a.refused = true
		clear(a.query)
		writeError(a.ResponseWriter, a.request, a.logger, unusable(name, "unknown parameter %.100q", name))
	}
	if !a.refused {
		a.ResponseWriter.WriteHeader(status)
	}
}

func (a *answerOfQuery) Write(b []byte) (int, error) {
	if len(a.query) > 0 {
		a.WriteHeader(http.StatusOK)
	}
	if a.refused {
		return len(b), nil
	}
	return a.ResponseWriter.Write(b)
}

// strictQuery reads query parameters, and refuses those that the method does not have.
type strictQuery struct{ runtime.DefaultQueryParser }

func (q strictQuery) Parse(m proto.Message, values url.Values, filter *utilities.DoubleArray) error {
	defer clear(values) // see answerOfQuery
	if _, err := q.read(m, values, filter); err != nil {
		return errors.New(reason.From(err).Message()) // the gateway would make the reason a part of the text
	}
	return nil
}

// read sets the fields that the parameters name, and returns their paths.
func (q strictQuery) read(m proto.Message, values url.Values, filter *utilities.DoubleArray) (paths []string, err error) {
	for name, texts := range values {
		// An entry of a map is written as field[key]. The gateway looks for the last bracket too.
		fieldName, entry := name, ""
		if i := strings.LastIndexByte(name, '['); i >= 0 && strings.HasSuffix(name, "]") && !strings.Contains(name, "\n") {
			fieldName, entry = name[:i], name[i:]
		}
		field, path := fieldAt(m.ProtoReflect().Descriptor(), fieldName)
		if field == nil || entry != "" && !field.IsMap() {
			return nil, unusable(name, "unknown parameter %.100q", name)
		}
		if entry != "" {
			path += "." + entry
		}
		if slices.Contains(paths, path) || len(texts) > 1 && !field.IsList() {
			return nil, unusable(name, "%s is in the URL twice", name)
		}
		paths = append(paths, path)
		clean, err := respellParameter(field, texts)
		if err != nil {
			return nil, unusable(name, "%s %v", name, err)
		}
		if q.DefaultQueryParser.Parse(m, url.Values{name: clean}, filter) != nil {
			return nil, unusable(name, "%s is %.100q; it must be %s", name, strings.Join(texts, ","), expected(field))
		}
	}
	return paths, nil
}

// fieldAt returns the field that a name such as config.maxAttempts leads to, or nil, and its path as masks spell it.
func fieldAt(m protoreflect.MessageDescriptor, name string) (protoreflect.FieldDescriptor, string) {
	first, rest, nested := strings.Cut(name, ".")
	f := fieldOf(m, first)
	switch {
	case f == nil, nested && (f.Message() == nil || f.IsList()):
		return nil, ""
	case nested:
		inner, path := fieldAt(f.Message(), rest)
		return inner, f.TextName() + "." + path
	}
	return f, f.TextName()
}

// expected says what the value of a field must be, where respell does not.
func expected(f protoreflect.FieldDescriptor) string {
	switch f.Kind() {
	case protoreflect.EnumKind:
		return frontend.OneOf(f.Enum())
	case protoreflect.BytesKind:
		return "base64"
	case protoreflect.MessageKind:
		if f.IsMap() {
			return "written as " + f.JSONName() + "[NAME]=VALUE"
		}
		return "sent in the body"
	}
	return "a value that /openapi.json allows"
}

// requestBody is a request's body together with its path and query parameters.
type requestBody struct {
	io.ReadCloser
	query url.Values        // the URL's parameters
	path  map[string]string // the variables in its path
	// refused is the error of complete, of which the gateway keeps only the text.
	refused error
}

// complete adds the parameters of the URL to the message that the body, data, has been decoded into. A field that is
// in two places is an error, since one of the two would be ignored.
func (b *requestBody) complete(v any, data []byte) error {
	m, ok := v.(proto.Message)
	if !ok {
		return nil
	}
	fields := m.ProtoReflect().Descriptor().Fields()
	for name, value := range b.path {
		f := fields.ByTextName(name)
		if f != nil && f.Kind() == protoreflect.StringKind && m.ProtoReflect().Has(f) && m.ProtoReflect().Get(f).String() != value {
			return unusable(name, "%s is %.100q in the URL, but %.100q in the body", name, value, m.ProtoReflect().Get(f).String())
		}
	}
	var inURL []string
	if len(b.query) > 0 {
		var err error
		if inURL, err = (strictQuery{}).read(m, b.query, utilities.NewDoubleArray(nil)); err != nil {
			return err
		}
		// Names are compared, because a message does not tell false or 0 from a field that is not there.
		inBody, _ := membersOf(data) // it has been decoded, or is empty
		for _, member := range inBody {
			f := fieldOf(m.ProtoReflect().Descriptor(), member.key)
			if f != nil && slices.ContainsFunc(inURL, func(path string) bool { return covers(f.TextName(), path) }) {
				return unusable(f.JSONName(), "%s is both in the URL and in the body", f.JSONName())
			}
		}
	}
	if update, ok := v.(*v1.UpdateQueueRequest); ok {
		return maskByNames(update, data, inURL)
	}
	return nil
}

// covers reports whether a path is that of a field, or of something within it.
func covers(field, path string) bool { return path == field || strings.HasPrefix(path, field+".") }

// maskByNames makes an update change the settings that its body or its URL names, and no others. A setting that they
// name and the update mask does not is an error.
func maskByNames(update *v1.UpdateQueueRequest, data []byte, inURL []string) error {
	// The message does not tell a setting that is 0 or null, and so to return to its default, from one that is not there.
	var body struct {
		Config map[string]json.RawMessage `json:"config"`
	}
	if len(data) > 0 {
		if err := json.Unmarshal(data, &body); err != nil {
			return unusable("config", "invalid config: %v", err)
		}
	}
	named := settingsNamed(update.GetConfig().ProtoReflect().Descriptor(), "", body.Config)
	for _, path := range inURL {
		if setting, ok := strings.CutPrefix(path, "config."); ok {
			named = append(named, setting)
		}
	}
	mask := update.GetUpdateMask().GetPaths()
	if len(mask) == 0 {
		if len(named) == 0 {
			return reason.New(codes.InvalidArgument, reason.InvalidUpdateMask, nil, "the request changes no settings; put them in config")
		}
		update.UpdateMask = &fieldmaskpb.FieldMask{Paths: named}
		if len(update.GetConfig().GetFairnessKeys()) > 0 {
			update.MergeFairnessKeys = true
		}
		if len(update.GetConfig().GetKeyOverrides()) > 0 {
			update.MergeKeyOverrides = true
		}
		return nil
	}
	for _, name := range named {
		if !slices.ContainsFunc(mask, func(path string) bool { return covers(path, name) }) {
			return reason.New(codes.InvalidArgument, reason.InvalidUpdateMask, map[string]string{"path": name},
				"config has %s, but updateMask does not; add it there, or leave updateMask out", name)
		}
	}
	return nil
}

// settingsNamed returns the paths of the fields in a JSON object. Of our own messages within it, the fields are named one
// by one, so {} names nothing, while null names the whole message.
func settingsNamed(m protoreflect.MessageDescriptor, prefix string, object map[string]json.RawMessage) (paths []string) {
	for name, value := range object {
		f := fieldOf(m, name)
		if f == nil {
			continue // protojson has refused it
		}
		path := prefix + string(f.Name())
		if f.Message() != nil && !f.IsList() && f.Message().ParentFile().Package() == m.ParentFile().Package() {
			var inner map[string]json.RawMessage
			if json.Unmarshal(value, &inner) == nil && inner != nil {
				paths = append(paths, settingsNamed(f.Message(), path+".", inner)...)
				continue
			}
		}
		paths = append(paths, path)
	}
	slices.Sort(paths)
	return paths
}
