package recorded

import (
	"encoding/json"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// MakeJSON replaces a task's payload with JSON of about the same size, which is what Python and TypeScript send.
func MakeJSON(task *v1.TaskSpec) {
	text := strings.Repeat(task.Id, 1+len(task.Payload)/len(task.Id))
	task.Payload = []byte(`{"text":"` + text + `"}`)
	task.PayloadFormat = v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()
}

// encodeRequest writes a body in the form of the SDKs: without the queue, and with JSON payloads in "json". The server has a faster
// decoder for that form, which plain protojson would never reach.
func encodeRequest(request proto.Message) ([]byte, error) {
	plain, err := protojson.Marshal(request)
	if err != nil {
		return nil, err
	}
	var body map[string]any
	if err := json.Unmarshal(plain, &body); err != nil {
		return nil, err
	}
	delete(body, "queue")
	add, _ := request.(*v1.AddTasksRequest)
	for i, task := range add.GetTasks() {
		if task.GetPayloadFormat() == v1.PayloadFormat_PAYLOAD_FORMAT_JSON {
			fields := body["tasks"].([]any)[i].(map[string]any)
			fields["json"] = json.RawMessage(task.Payload)
			delete(fields, "payload")
			delete(fields, "payloadFormat")
		}
	}
	return json.Marshal(body)
}

// decodeResponse reads a body, including the payloads that a poll has in "json".
func decodeResponse(body []byte, response proto.Message) error {
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(body, response); err != nil {
		return err
	}
	poll, ok := response.(*v1.PollTasksResponse)
	if !ok {
		return nil
	}
	var payloads struct {
		Tasks []struct{ JSON json.RawMessage }
	}
	if err := json.Unmarshal(body, &payloads); err != nil {
		return err
	}
	for i, task := range payloads.Tasks {
		if task.JSON != nil {
			poll.Tasks[i].Payload = task.JSON
		}
	}
	return nil
}
