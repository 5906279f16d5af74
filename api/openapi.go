package api

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
)

//go:embed switchyard.swagger.json
var generated []byte

// OpenAPI returns the OpenAPI 3.1 document of the HTTP API as JSON. It must not
// be changed.
func OpenAPI() []byte { return openAPI() }

var openAPI = sync.OnceValue(func() []byte {
	doc, err := modern(generated)
	if err != nil { // the document is part of the program; a test covers it
		panic(err)
	}
	return doc
})

type object = map[string]any

// modern makes an OpenAPI 3.1 document of the one that was generated, which has the
// format of Swagger 2, and adds what the generator cannot know.
func modern(raw []byte) ([]byte, error) {
	var old struct {
		Tags        []object
		Paths       map[string]map[string]object
		Definitions map[string]object
	}
	if err := json.Unmarshal(raw, &old); err != nil {
		return nil, fmt.Errorf("api: generated OpenAPI document: %w", err)
	}
	if len(old.Paths) == 0 || len(old.Definitions) == 0 {
		return nil, errors.New("api: the generated OpenAPI document is empty")
	}
	used := map[string]bool{} // tags
	paths := object{}
	for path, methods := range old.Paths {
		item := object{}
		for method, operation := range methods {
			for _, tag := range operation["tags"].([]any) {
				used[tag.(string)] = true
			}
			item[method] = modernOperation(operation)
		}
		paths[path] = item
	}
	schemas := object{}
	for name, schema := range old.Definitions {
		if name != "protobufAny" && name != "v1PayloadFormat" {
			schemas[name] = modernSchema(schema)
		}
	}
	schemas["rpcStatus"] = errorSchema()
	doc := object{
		"openapi": "3.1.0",
		"info": object{
			"title":       "Switchyard",
			"version":     "v1",
			"description": "A durable task queue. Bytes are base64; 64-bit integers are strings; durations are seconds with an s, as \"1.5s\"; times are RFC 3339.",
		},
		"servers": []any{object{"url": "/"}},
		"tags":    slices.DeleteFunc(old.Tags, func(t object) bool { return !used[t["name"].(string)] }),
		"paths":   paths, "components": object{"schemas": schemas},
	}
	out, err := json.MarshalIndent(doc, "", "  ")
	if err != nil {
		return nil, err
	}
	return []byte(strings.ReplaceAll(string(out), `"#/definitions/`, `"#/components/schemas/`)), nil
}

func inJSON(schema any) object { return object{"application/json": object{"schema": schema}} }

// modernOperation moves the schemas of an operation to where version 3 has them.
func modernOperation(o object) object {
	parameters := []any{}
	list, _ := o["parameters"].([]any)
	for _, p := range list {
		p := p.(object)
		if p["in"] == "body" {
			o["requestBody"] = object{"required": p["required"], "content": inJSON(modernSchema(p["schema"].(object)))}
			continue
		}
		schema := object{}
		for key, value := range p {
			switch key {
			case "name", "in", "required", "description":
			case "collectionFormat": // "multi" is the default of version 3
				delete(p, key)
			default:
				schema[key] = value
				delete(p, key)
			}
		}
		p["schema"] = modernSchema(schema)
		parameters = append(parameters, p)
	}
	o["parameters"] = parameters
	for _, r := range o["responses"].(object) {
		r := r.(object)
		if schema, ok := r["schema"].(object); ok {
			delete(r, "schema")
			r["content"] = inJSON(modernSchema(schema))
		}
	}
	return o
}

// modernSchema puts text and json beside every payload. The protocol has a format
// instead, which HTTP does not show.
func modernSchema(s object) object {
	if s["format"] == "byte" {
		s["contentEncoding"] = "base64"
	}
	for _, key := range []string{"items", "additionalProperties"} {
		if inner, ok := s[key].(object); ok {
			s[key] = modernSchema(inner)
		}
	}
	properties, ok := s["properties"].(object)
	if !ok {
		return s
	}
	for name, p := range properties {
		properties[name] = modernSchema(p.(object))
	}
	if properties["payloadFormat"] != nil {
		delete(properties, "payloadFormat")
		properties["text"] = object{"type": "string", "description": "The payload as text. A payload is in one of the fields payload, text and json."}
		properties["json"] = object{"description": "The payload as any JSON value. A payload is in one of the fields payload, text and json."}
	}
	return s
}

func errorSchema() object {
	text := func(what string) object { return object{"type": "string", "description": what} }
	return object{
		"type": "object",
		"properties": object{
			"status":  object{"type": "integer", "format": "int32", "description": "The HTTP status."},
			"code":    text("The name of the gRPC code: NOT_FOUND."),
			"reason":  text("Machine readable: QUEUE_NOT_FOUND."),
			"message": text("A human-readable message."),
			"metadata": object{
				"type": "object", "additionalProperties": object{"type": "string"},
				"description": "Details, such as the field or the limit.",
			},
			"results": object{
				"type": "array", "items": object{"$ref": "#/components/schemas/v1AddTasksResponseResult"},
				"description": "Set if the request added a single task and the task was rejected.",
			},
		},
	}
}
