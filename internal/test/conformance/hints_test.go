package conformance

import (
	"encoding/json"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/client/taskid"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// The tests of each SDK read the same file.
func TestPartitions_inTheVectorsAreThoseOfTheServer(t *testing.T) {
	data, err := os.ReadFile("testdata/partitions.json")
	require.NoError(t, err)
	var vectors []struct {
		ID                    uuid.UUID
		Partitions, Partition int32
	}
	require.NoError(t, json.Unmarshal(data, &vectors))
	require.NotEmpty(t, vectors)
	for _, v := range vectors {
		require.Equal(t, v.Partition, routing.Uniform(v.Partitions, routing.TaskBits(routing.TaskID(v.ID))), v.ID)
		require.EqualValues(t, v.Partition, taskid.Partition(v.ID.String(), int(v.Partitions)), v.ID)
	}
}

func TestAdd_followsHintsButNotToAnAddressThatHangs(t *testing.T) {
	dir := t.TempDir()
	start := sync.OnceValues(func() (harness.Cluster, error) {
		c, err := harness.NewCluster(shared.Program, dir, harness.Layout{Members: 3})
		if err != nil {
			return nil, err
		}
		t.Cleanup(c.Close)
		c.Set("BUCKET_COUNT=4")
		return c, c.Start(t.Context())
	})
	eachProducer(t, func(s *scene) {
		cluster, err := start()
		require.NoError(s, err)
		s = newScene(s.T, s.language, cluster[0])
		var proxies []*proxy
		var addresses, ids []string
		for _, node := range cluster {
			p := (&scene{s.T, s.language, node, s.client}).proxy()
			proxies, addresses = append(proxies, p), append(addresses, p.address)
		}
		var owner *proxy
		findOwner := func() bool {
			i := slices.IndexFunc(cluster, s.isOwner)
			owner = proxies[max(i, 0)]
			return i >= 0
		}
		producer := s.adapter(settings{address: strings.Join(addresses, ",")})
		const round = 10
		addsAtOwner := func() int {
			before := len(owner.seen("add"))
			for i := range round {
				ids = append(ids, producer.add(echo(i)))
			}
			return len(owner.seen("add")) - before
		}

		await.True(s, "one node owns the queue", findOwner)
		owner.always(page(http.StatusServiceUnavailable), "add") // The producer must not start there by chance.
		ids = append(ids, producer.add(echo(0)))
		owner.always(pass, "add")
		await.True(s, "all adds go to the owner", func() bool { return findOwner() && addsAtOwner() >= round })

		owner.frozen.Store(true) // The other nodes still hint at it.
		ids = append(ids, producer.add(echo(0)))
		owner.always(hang, "add", "server")
		owner.frozen.Store(false)
		require.Less(s, addsAtOwner(), round/2)
		s.holds(ids...)
	}, hints)
}

// isOwner reports whether a node answers a poll without a hint.
func (s *scene) isOwner(node *harness.Node) bool {
	url := "http://" + node.Addr + "/v1/namespaces/" + s.client.Namespace() + "/queues/" + queue + "/tasks:poll"
	response, err := http.Post(url, "application/json", strings.NewReader(`{"wait":"0s","kinds":["none"],"onlyKinds":true}`))
	require.NoError(s, err)
	defer response.Body.Close()
	var answer object
	require.NoError(s, json.NewDecoder(response.Body).Decode(&answer))
	return response.StatusCode == http.StatusOK && answer["hint"] == nil
}
