package api_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// checker checks a document against the rules of OpenAPI 3.1 for the parts that it
// may have here. Fields that are not listed are errors, since generators refuse them
// or pass them over.
type checker struct {
	t       *testing.T
	schemas map[string]any
}

// fields checks the names of an object's fields; those with a "!" must be there.
func (c *checker) fields(at string, v any, names ...string) map[string]any {
	o, ok := v.(map[string]any)
	if !ok {
		c.t.Errorf("%s is no object: %v", at, v)
		return nil
	}
	for _, n := range names {
		if name, needed := strings.CutSuffix(n, "!"); needed && o[name] == nil {
			c.t.Errorf("%s has no %s", at, name)
		}
	}
	for key := range o {
		if !slices.Contains(names, key) && !slices.Contains(names, key+"!") {
			c.t.Errorf("%s has %s, which is not part of OpenAPI 3.1 there", at, key)
		}
	}
	return o
}

func (c *checker) content(at string, v any) {
	for kind, media := range c.fields(at, v, "application/json!") {
		c.schema(at+" "+kind, c.fields(at, media, "schema!")["schema"])
	}
}

func (c *checker) schema(at string, v any) {
	s := c.fields(at, v, "$ref", "type", "format", "contentEncoding", "title", "description", "properties", "items", "additionalProperties", "enum", "default", "readOnly")
	if ref, ok := s["$ref"].(string); ok {
		if name, ok := strings.CutPrefix(ref, "#/components/schemas/"); !ok || c.schemas[name] == nil {
			c.t.Errorf("%s: %s is not there", at, ref)
		}
	}
	if kind := s["type"]; kind != nil && !slices.Contains([]any{"object", "array", "string", "integer", "number", "boolean"}, kind) {
		c.t.Errorf("%s has the type %v", at, kind)
	}
	if (s["type"] == "array") != (s["items"] != nil) {
		c.t.Errorf("%s is a list without items, or has items and is none", at)
	}
	for _, inner := range []string{"items", "additionalProperties"} {
		if s[inner] != nil {
			c.schema(at+" "+inner, s[inner])
		}
	}
	if p, ok := s["properties"].(map[string]any); ok {
		for name, inner := range p {
			c.schema(at+"."+name, inner)
		}
	}
}

var inPath = regexp.MustCompile(`\{(\w+)\}`)

func (c *checker) operation(at, path string, v any) (id string) {
	o := c.fields(at, v, "operationId!", "summary", "description", "tags", "parameters", "requestBody", "responses!")
	missing := map[string]bool{}
	for _, m := range inPath.FindAllStringSubmatch(path, -1) {
		missing[m[1]] = true
	}
	seen := map[string]bool{}
	for _, p := range o["parameters"].([]any) {
		p := c.fields(at+" parameter", p, "name!", "in!", "required", "description", "schema!")
		name := fmt.Sprint(p["in"], " ", p["name"])
		if seen[name] {
			c.t.Errorf("%s has the parameter %s twice", at, name)
		}
		seen[name] = true
		if p["in"] == "path" && (p["required"] != true || !missing[p["name"].(string)]) {
			c.t.Errorf("%s: the parameter %s is optional or not in the path", at, name)
		}
		if p["in"] == "path" {
			delete(missing, p["name"].(string))
		}
		c.schema(at+" "+name, p["schema"])
	}
	if len(missing) > 0 {
		c.t.Errorf("%s has no parameters %v", at, missing)
	}
	if o["requestBody"] != nil {
		c.content(at+" body", c.fields(at+" body", o["requestBody"], "required", "description", "content!")["content"])
	}
	for code, r := range o["responses"].(map[string]any) {
		if code != "default" && code != "200" {
			c.t.Errorf("%s has a response %s", at, code)
		}
		c.content(at+" "+code, c.fields(at+" "+code, r, "description!", "content")["content"])
	}
	return o["operationId"].(string)
}

func TestOpenAPI_isValidAndHasEveryCall(t *testing.T) {
	var doc map[string]any
	if err := json.Unmarshal(api.OpenAPI(), &doc); err != nil {
		t.Fatal(err)
	}
	c := &checker{t: t}
	c.fields("the document", doc, "openapi!", "info!", "servers", "tags", "paths!", "components!")
	c.fields("info", doc["info"], "title!", "version!", "description")
	if doc["openapi"] != "3.1.0" {
		t.Errorf("version %v", doc["openapi"])
	}
	c.schemas = c.fields("components", doc["components"], "schemas!")["schemas"].(map[string]any)
	for name, s := range c.schemas {
		c.schema(name, s)
	}
	operations := map[string]bool{}
	for path, methods := range doc["paths"].(map[string]any) {
		for method, o := range c.fields(path, methods, "get", "post", "patch", "delete") {
			id := c.operation(method+" "+path, path, o)
			if operations[id] {
				t.Errorf("two operations are called %s", id)
			}
			operations[id] = true
		}
	}
	for _, service := range []grpc.ServiceDesc{v1.TaskService_ServiceDesc, v1.CallService_ServiceDesc, v1.StepService_ServiceDesc, v1.QueueService_ServiceDesc, v1.NamespaceService_ServiceDesc, v1.ScheduleService_ServiceDesc} {
		for _, m := range service.Methods {
			if id := strings.TrimPrefix(service.ServiceName, "switchyard.v1.") + "_" + m.MethodName; !operations[id] {
				t.Errorf("%s is missing", id)
			}
		}
	}
	for _, name := range []string{"v1TaskSpec", "v1LeasedTask", "v1Task", "v1WaitingCall"} {
		p := c.schemas[name].(map[string]any)["properties"].(map[string]any)
		if p["payload"] == nil || p["text"] == nil || p["json"] == nil || p["payloadFormat"] != nil {
			t.Errorf("%s does not have a payload in its three forms", name)
		}
	}
}
