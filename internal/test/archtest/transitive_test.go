package archtest

import (
	"os/exec"
	"strings"
	"testing"
)

// Rules.Pure covers direct imports only.
func TestPartition_dependsOnNeitherGRPCNorProtobuf(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "../../matching/partition").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for dep := range strings.FieldsSeq(string(out)) {
		if strings.HasPrefix(dep, "google.golang.org/") {
			t.Fatalf("package partition depends on %s", dep)
		}
	}
}
