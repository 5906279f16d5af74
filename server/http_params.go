package server

import (
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"regexp"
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
)

// Whatever a request says is used, or the request is refused. The gateway by itself ignores the parameters of a URL when
// the method has a body, a body when it has none, and fields of a body that are in the path as well. So a redrive of one
// task by ?ids= would redrive all of them.

// useAll refuses requests of which next would ignore a part.
func useAll(next runtime.HandlerFunc, logger *slog.Logger) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, path map[string]string) {
		query, err := url.ParseQuery(r.URL.RawQuery)
		if err != nil {
			writeError(w, logger, unusable("query", "the URL's parameters cannot be read: %v", err))
			return
		}
		if r.Method == http.MethodPost || r.Method == http.MethodPatch {
			r.Body = &requestBody{r.Body, query, path}
			next(w, r, path)
			return
		}
		body, err := io.ReadAll(r.Body) // guardHTTP has it in memory
		if body = bytes.TrimSpace(body); err != nil || len(body) > 0 && !bytes.Equal(body, []byte("{}")) {
			writeError(w, logger, unusable("body", "%s requests have no body; put the parameters into the URL", r.Method))
			return
		}
		if len(query) > 0 {
			r.Form = query
			w = &answerOfQuery{ResponseWriter: w, query: query, logger: logger}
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
	query   url.Values // strictQuery empties it
	logger  *slog.Logger
	refused bool
}

func (a *answerOfQuery) WriteHeader(status int) {
	for name := range a.query {
		a.refused = true
		clear(a.query)
		writeError(a.ResponseWriter, a.logger, unusable(name, "the method has no parameter %.100q", name))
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

var upperCase = regexp.MustCompile("[A-Z]")

// strictQuery reads query parameters, and refuses those that the method does not have.
type strictQuery struct{ runtime.DefaultQueryParser }

func (q strictQuery) Parse(m proto.Message, values url.Values, filter *utilities.DoubleArray) error {
	defer clear(values) // see answerOfQuery
	for name := range values {
		fields := m.ProtoReflect().Descriptor().Fields()
		for _, part := range strings.Split(name, ".") {
			var field protoreflect.FieldDescriptor
			if fields != nil {
				if field = fields.ByJSONName(part); field == nil {
					field = fields.ByTextName(part)
				}
			}
			if field == nil {
				return unusable(name, "the method has no parameter %.100q", name)
			}
			fields = nil
			if field.Message() != nil && !field.IsList() {
				fields = field.Message().Fields()
			}
			// The gateway takes the paths of a mask as they are, unlike in a body, where they are written as in JSON.
			if field.Message() != nil && field.Message().FullName() == "google.protobuf.FieldMask" {
				for i, mask := range values[name] {
					values[name][i] = upperCase.ReplaceAllStringFunc(mask, func(s string) string { return "_" + strings.ToLower(s) })
				}
			}
		}
	}
	return q.DefaultQueryParser.Parse(m, values, filter)
}

// requestBody is the body of a request together with what else the request says.
type requestBody struct {
	io.ReadCloser
	query url.Values        // the URL's parameters
	path  map[string]string // the variables in its path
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
	if len(b.query) > 0 {
		parameters := m.ProtoReflect().New()
		if err := (strictQuery{}).Parse(parameters.Interface(), b.query, utilities.NewDoubleArray(nil)); err != nil {
			return err
		}
		var twice error
		parameters.Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
			if _, inPath := b.path[string(f.Name())]; inPath || m.ProtoReflect().Has(f) {
				twice = unusable(f.JSONName(), "%s is in the URL twice, or in the URL and in the body", f.JSONName())
			}
			return twice == nil
		})
		if twice != nil {
			return twice
		}
		proto.Merge(m, parameters.Interface())
	}
	if update, ok := v.(*v1.UpdateQueueRequest); ok {
		return maskByBody(update, data)
	}
	return nil
}

// maskByBody makes an update change the settings that its body names, and no others. A setting that the body names and
// the update mask does not is an error.
func maskByBody(update *v1.UpdateQueueRequest, data []byte) error {
	// The message does not tell a setting that is 0 or null, and so to return to its default, from one that is not there.
	var body struct {
		Config map[string]json.RawMessage `json:"config"`
	}
	if len(data) > 0 {
		if err := json.Unmarshal(data, &body); err != nil {
			return unusable("config", "config cannot be read: %v", err)
		}
	}
	named := settingsNamed(update.GetConfig().ProtoReflect().Descriptor(), "", body.Config)
	mask := update.GetUpdateMask().GetPaths()
	if len(mask) == 0 {
		if len(named) == 0 {
			return reason.New(codes.InvalidArgument, reason.InvalidUpdateMask, nil, "the request changes no settings; put them in config")
		}
		update.UpdateMask = &fieldmaskpb.FieldMask{Paths: named}
		return nil
	}
	for _, name := range named {
		if !slices.ContainsFunc(mask, func(path string) bool { return name == path || strings.HasPrefix(name, path+".") }) {
			return reason.New(codes.InvalidArgument, reason.InvalidUpdateMask, map[string]string{"path": name},
				"config has %s, but updateMask does not; add it there, or leave updateMask out", name)
		}
	}
	return nil
}

// settingsNamed returns the paths of the fields in a JSON object. Of our own messages within it, the fields are named one
// by one.
func settingsNamed(m protoreflect.MessageDescriptor, prefix string, object map[string]json.RawMessage) (paths []string) {
	for name, value := range object {
		f := m.Fields().ByJSONName(name)
		if f == nil {
			f = m.Fields().ByTextName(name)
		}
		if f == nil {
			continue // protojson has refused it
		}
		path := prefix + string(f.Name())
		if f.Message() != nil && !f.IsList() && f.Message().ParentFile().Package() == m.ParentFile().Package() {
			var inner map[string]json.RawMessage
			if json.Unmarshal(value, &inner) == nil && len(inner) > 0 {
				paths = append(paths, settingsNamed(f.Message(), path+".", inner)...)
				continue
			}
		}
		paths = append(paths, path)
	}
	slices.Sort(paths)
	return paths
}
