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

func TestSDK_linksNoOpenTelemetry(t *testing.T) {
	for pkg, unwanted := range map[string]string{"../../..": "go.opentelemetry.io/", "../../../tracing": "go.opentelemetry.io/otel/sdk"} {
		out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", pkg).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if strings.Contains(string(out), unwanted) {
			t.Errorf("%s depends on %s", pkg, unwanted)
		}
	}
}
