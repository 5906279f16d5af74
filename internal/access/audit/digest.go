package audit

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Digest identifies what a request erases, without saying it. The order and the spelling of IDs and queues do not count.
func Digest(req *v1.EraseTasksRequest) string {
	selection := &v1.EraseTasksRequest{Queues: slices.Compact(slices.Sorted(slices.Values(req.GetQueues()))), HistoryOnly: req.GetHistoryOnly()}
	if proto.Size(req.GetFilter()) > 0 {
		selection.Filter = req.GetFilter()
	}
	for _, id := range req.GetIds() {
		selection.Ids = append(selection.Ids, strings.ToLower(id))
	}
	selection.Ids = slices.Compact(slices.Sorted(slices.Values(selection.Ids)))
	wire, _ := proto.MarshalOptions{Deterministic: true}.Marshal(selection) // It was decoded, so its texts are valid.
	sum := sha256.Sum256(wire)
	return hex.EncodeToString(sum[:])
}

// erasureSummary is the summary of a request that was allowed.
func erasureSummary(req *v1.EraseTasksRequest) string {
	data, _ := json.Marshal(struct { // This cannot fail for strings.
		Namespace string `json:"namespace"`
		ErasureID string `json:"erasureId"`
		Digest    string `json:"digest"`
		DryRun    bool   `json:"dryRun,omitempty"`
	}{clip(req.GetNamespace()), clip(req.GetErasureId()), Digest(req), req.GetDryRun()})
	return string(data)
}
