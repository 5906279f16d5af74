//go:build linux

package kubernetes

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

func TestChart_givesSetsInPostgreSQLADeploymentWithoutClaims(t *testing.T) {
	needFlag(t)
	var got []string
	for _, o := range render(t, variants["postgres"]...) {
		if o.template() == nil || o.Kind == "Job" {
			continue
		}
		var template struct{ Spec podSpec }
		require.NoError(t, o.template().Decode(&template))
		line := fmt.Sprint(o.Kind, " ", o.Metadata.Name, " ", len(o.Spec.Claims))
		for _, e := range template.Spec.Containers[0].Env {
			if strings.HasPrefix(e.Name, "SWITCHYARD_POSTGRES_") {
				line += " " + e.Value
			}
		}
		if s := template.Spec.Volumes[0].Secret; s.Name != "" {
			line += " " + s.Name + "/" + s.Items[0].Key
		}
		got = append(got, line)
	}
	require.ElementsMatch(t, []string{
		"StatefulSet sy-s2 1",
		"Deployment sy-s3 0 true shop_s3 /switchyard-postgres/url true sy-postgres/url-s3",
		"Deployment sy-s4 0 true single /switchyard-postgres/url true 123/uri",
	}, got)
	require.NotContains(t, run(t, append([]string{"helm", "template", "sy", chart}, variants["postgres"]...)...), "hunter2")
}

// newDatabase returns the URL at which pods reach a new server, which itself listens only on loopback.
func newDatabase(t *testing.T) string {
	needFlag(t)
	u, err := url.Parse(pgtest.New(t).URL())
	require.NoError(t, err)
	l, err := net.Listen("tcp", hub+":0")
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	go func(server string) {
		for {
			pod, err := l.Accept()
			if err != nil {
				return
			}
			if db, err := net.Dial("tcp", server); err == nil {
				go relay(pod, db)
				go relay(db, pod)
			}
		}
	}(u.Host)
	u.Host = l.Addr().String()
	return u.String()
}

func relay(to, from net.Conn) {
	defer to.Close()
	_, _ = io.Copy(to, from) // Either side may break off.
}

// replicas returns names for the pods of a Deployment.
func replicas(set, generation string) (names []string) {
	for _, suffix := range []string{"x", "b", "m"} {
		names = append(names, "sy-"+set+"-"+generation+suffix)
	}
	return names
}

// awaitHealthy waits until doctor has reached exactly these nodes, and has nothing to say about them or the store.
func (c *cluster) awaitHealthy(names []string) {
	c.t.Helper()
	c.awaitReady()
	eventually(c.t, "doctor is content", func() error {
		out, err := c.exec(names[0], "doctor")
		if err == nil && !(strings.Contains(out, fmt.Sprint(len(names), " nodes are ready")) && strings.Contains(out, "the store has no alerts")) {
			err = errors.New(out)
		}
		return err
	})
}

func TestPods_onPostgreSQLAreReplacedByOthersUnderLoad(t *testing.T) {
	for name, args := range map[string][]string{"plain": nil, "mutual TLS": mutualTLS} {
		t.Run(name, func(t *testing.T) {
			c := install(t, append([]string{"--set", "backup.enabled=true,preStop.pauseSeconds=1,postgres[0].url=" + newDatabase(t)}, args...)...)
			first, second, third := replicas("s1", "a"), replicas("s1", "b"), replicas("s1", "c")
			c.start(first...)
			c.awaitWaiting(first[0], "postgres.must_exist")
			c.runJobs()
			c.awaitHealthy(first)
			l := c.startLoad()
			l.work("live")

			t.Log("an update")
			for i, old := range first {
				hook := c.beginDelete(old)
				c.start(second[i]) // A Deployment does not wait for the old pod to end.
				c.finishDelete(old, hook)
				c.awaitReady(second[i])
			}
			c.awaitHealthy(second)
			require.Zero(t, l.failed.Load())

			t.Log("all pods are lost at once")
			c.kill(second...)
			c.start(third...)
			c.awaitHealthy(third)
			l.progress()
			c.runJob("sy-backup")
			_, err := c.exec(third[0], "postgres", "check")
			require.NoError(t, err)
			l.verify("kept")
			require.Equal(t, 1, c.logged(created))
			require.Zero(t, c.logged(pgtest.Password))
			require.Zero(t, c.logged("/data"))
		})
	}
}

func TestPods_moveIntoPostgreSQLAndOutAgain(t *testing.T) {
	values := "postgres[0].replicaSets={s2},postgres[0].url=" + newDatabase(t)
	c := install(t)
	c.start(s1...)
	c.awaitWhole(1)
	l := c.startLoad()
	move := func(from string, old, next []string, grown, shrunk string) {
		c.upgrade("--set", values+","+grown)
		c.runJobs()
		c.start(next...)
		c.awaitHealthy(slices.Concat(next, old))
		_, err := c.exec(next[0], "shard", "weight", from, "0")
		require.NoError(t, err)
		eventually(t, from+" is drained", func() error {
			var store struct {
				Sets []struct {
					Name  string
					Owned int
				} `json:"replica_sets"`
			}
			out, err := c.exec(next[0], "shard", "info", "-o", "json")
			err = errors.Join(err, json.Unmarshal([]byte(out), &store))
			for _, set := range store.Sets {
				if set.Name != from && set.Owned == 3000 {
					return err
				}
			}
			return errors.New(out)
		})
		c.upgrade("--set", values+","+grown+","+shrunk)
		for _, name := range old {
			require.Zero(t, c.running[name].end(syscall.SIGTERM))
			c.kill(name)
		}
		eventually(t, from+" is removed", func() error {
			_, err := c.exec(next[0], "cluster", "remove-set", from)
			return err
		})
		c.awaitHealthy(next)
		l.progress()
	}
	first, second := replicas("s2", "a"), replicas("s2", "b")
	move("s1", s1, first, "replicaSets=2", "removedSets={s1}")
	c.kill(first...)
	c.start(second...)
	c.awaitHealthy(second)
	move("s2", second, []string{"sy-s3-0", "sy-s3-1", "sy-s3-2"}, "replicaSets=3,removedSets={s1}", "removedSets={s1,s2}")
	l.verify("live", "kept")
}
