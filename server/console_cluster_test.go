package server

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestConsole_followsAClusterThatGrowsAndLosesMembers(t *testing.T) {
	c := newTestCluster(t).with(func(config *Config) { config.Console.Listen = "127.0.0.1:0" })
	all := []string{"frontend", "matching", "storage"}
	a1, _, a3 := c.add("a1", "s1", all...), c.add("a2", "s1", all...), c.add("a3", "s1", all...)
	c.bootstrap(a1)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	tags := regexp.MustCompile(`<[^>]*>`)
	see := func(patterns ...string) {
		t.Helper()
		await.NoError(t, "the page says so", func() error {
			resp, err := client.Get(a1.ConsoleURL() + "cluster")
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			page, err := io.ReadAll(resp.Body)
			text := strings.Join(strings.Fields(html.UnescapeString(tags.ReplaceAllString(string(page), " "))), " ")
			for _, p := range patterns {
				if !regexp.MustCompile(p).MatchString(text) {
					return fmt.Errorf("no %q in: %s", p, text)
				}
			}
			return err
		})
	}
	see(`a2 Active – \S+ s1 [\d.]+ ms \d`, `a\d became master of s1`, `Replica set s1 was created`, `a3 started`)

	b1 := c.add("b1", "s2", all...)
	see(`It is not part of the store`)
	_, err := despiteElections(t.Context(), v1.NewClusterServiceClient(connect(t, a1.Server)).AddReplicaSet, &v1.AddReplicaSetRequest{Name: "s2"})
	require.NoError(t, err)
	see(`s1 16 of 16`, `s2 16 of 16`, `Replica set s2 joined the store`, `Stop rebalancing`)

	require.NoError(t, a3.stop())
	see(`One member is down, all buckets are in service`, `a3 does not answer`, `a3 Down`, `a3 (was stopped|stopped answering)`)

	require.NoError(t, b1.stop())
	see(`16 of 32 buckets out of reach`, `No master answers`)
}
