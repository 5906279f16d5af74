package gateway

import (
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	rpcs "github.com/switchyard-dev/switchyard/internal/frontend/method"
)

func TestMemory_callsThatGatherReserveRoomOverEveryProtocol(t *testing.T) {
	limits := api.DefaultLimits()
	source, err := os.ReadFile("../../proto/gateway.yaml")
	require.NoError(t, err)
	rules := regexp.MustCompile(`selector: [\w.]+\.(\w+), (\w+): "(.*?)"`).FindAllStringSubmatch(string(source), -1)
	require.Len(t, rules, strings.Count(string(source), "selector:"))
	for _, rule := range rules {
		need, verb := rpcs.Named(rule[1]), strings.ToUpper(rule[2])
		method, path := need.Name, strings.NewReplacer("{namespace}", "ns", "{", "", "}", "").Replace(rule[3])
		room := need.ResponseBytes(&limits)
		if need.Right == access.Read && !need.Is(rpcs.Waits) || strings.Contains(method, "QueueService") && method != v1.QueueService_CreateQueue_FullMethodName {
			require.Positive(t, room, method)
		}
		for _, namespace := range []string{"/ns", "/tasks", "/queues", "/"} {
			r := httptest.NewRequest(verb, strings.Replace(path, "/ns", namespace, 1), nil)
			require.Equal(t, need.Is(rpcs.Poll), methodAt(r).Is(rpcs.Poll), "%s %s", verb, r.URL)
			require.Equal(t, room, methodAt(r).ResponseBytes(&limits), "%s %s", verb, r.URL)
		}
	}
}
