//go:build linux

package kubernetes

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

var (
	s1 = []string{"sy-s1-0", "sy-s1-1", "sy-s1-2"}
	s2 = []string{"sy-s2-0", "sy-s2-1", "sy-s2-2"}

	mutualTLS = []string{"--set", "tls.enabled=true,tls.requireClientCertificates=true,tls.certManager.enabled=true"}
)

// These are the lines that a node logs when it has made a replica set.
const created, added = `msg="replica set created"`, `msg="replica set added"`

func (c *cluster) awaitLogged(text string) {
	c.t.Helper()
	require.NoError(c.t, await.Poll(c.t.Context(), time.Minute, time.Millisecond, func() error {
		if c.logged(text) == 0 {
			return errors.New("no pod has logged " + text)
		}
		return nil
	}))
}

// awaitWhole waits until the store is green and at the newest level, and each replica set has its share of the buckets.
func (c *cluster) awaitWhole(sets int) {
	c.t.Helper()
	c.awaitReady()
	eventually(c.t, "the store is whole", func() error {
		var store struct {
			Level string
			Sets  []struct {
				Members []any
				Owned   int
			} `json:"replica_sets"`
		}
		out, err := c.exec(s1[0], "shard", "info", "-o", "json")
		if err = errors.Join(err, json.Unmarshal([]byte(out), &store)); err != nil {
			return err
		}
		whole := store.Level == "green" && len(store.Sets) == sets
		for _, set := range store.Sets {
			whole = whole && len(set.Members) == 3 && set.Owned >= 2950/sets
		}
		if !whole {
			return errors.New(out)
		}
		return nil
	})
	out, err := c.exec(s1[0], "info")
	require.NoError(c.t, err)
	require.Contains(c.t, out, fmt.Sprintf("%d of %[1]d", feature.Newest))
}

func TestPods_bootstrapOnceInAnyOrder(t *testing.T) {
	for _, order := range [][3]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			c := install(t)
			for i, n := range order[:2] {
				c.start(s1[n])
				c.awaitWaiting(s1[n], fmt.Sprint("needs exactly 3 nodes and has ", i+1))
			}
			c.start(s1[order[2]])
			c.awaitWhole(1)
			require.Equal(t, 1, c.logged(created))
			require.Zero(t, c.logged("is not a setting"))
		})
	}
}

func TestPods_runTheCommandsOfTheNotes(t *testing.T) {
	c := install(t, mutualTLS...)
	c.start(s1...)
	c.awaitLogged("forming the cluster")
	// Helm 3 prints the notes only if it has a cluster, so they become a manifest.
	copied := t.TempDir()
	require.NoError(t, os.CopyFS(copied, os.DirFS(chart)))
	require.NoError(t, os.WriteFile(copied+"/templates/notes.yaml", []byte(`notes: |{{ include "switchyard/templates/NOTES.txt" . | nindent 2 }}`), 0o644))
	notes := run(t, "helm", "template", "sy", copied, "--show-only", "templates/notes.yaml")
	commands := regexp.MustCompile(`exec (\S+) -- /switchyard (.*)`).FindAllStringSubmatch(notes, -1)
	require.Len(t, commands, 4)
	for _, command := range commands {
		_, err := c.exec(command[1], strings.Fields(command[2])...)
		require.NoError(t, err)
	}
}

func TestPods_finishABootstrapWhoseNodeWasKilled(t *testing.T) {
	for _, moment := range []string{"creating the store", "now the master", "AddVoter", "level has risen"} {
		t.Run(moment, func(t *testing.T) {
			c := install(t)
			c.start(s1...)
			c.awaitLogged(moment)
			c.kill(s1[0])
			t.Log("complete before the kill:", c.logged(created) > 0)
			c.start(s1[0])
			c.awaitWhole(1)
			require.LessOrEqual(t, c.logged(created), 1)
		})
	}
}

func TestPods_rollUnderLoadWhileDNSIsStale(t *testing.T) {
	for name, args := range map[string][]string{"plain": nil, "mutual TLS": mutualTLS} {
		t.Run(name, func(t *testing.T) {
			c := install(t, args...)
			c.start(s1...)
			c.awaitWhole(1)
			l := c.startLoad()
			l.work("live")
			// A new pod needs one answer that is still right, so the cache expires once.
			c.freezeDNS()
			c.roll(s1[1:])
			c.thawDNS()
			c.freezeDNS()
			c.roll(s1[:1])
			c.awaitWhole(1)
			l.progress()
			l.verify("kept")
			require.Zero(t, l.failed.Load())
		})
	}
}

func TestPods_surviveNewAddressesLostVolumesAndGrowth(t *testing.T) {
	c := install(t, mutualTLS...)
	c.start(s1...)
	c.awaitWhole(1)
	l := c.startLoad()
	l.work("live")

	t.Log("all pods move at once")
	c.freezeDNS()
	c.kill(s1...)
	c.start(s1...)
	c.awaitWaiting(s1[2], "has not reached any other node")
	c.thawDNS()
	c.awaitWhole(1)
	l.progress()

	t.Log("the pod that bootstrapped loses its volume")
	c.loseVolumes(s1[0])
	c.start(s1[0])
	c.awaitWhole(1)
	l.progress()

	t.Log("a replica set is added")
	c.upgrade(append(mutualTLS, "--set", "replicaSets=2")...)
	c.start(s2[1:]...)
	c.awaitWaiting(s2[1], "needs exactly 3 nodes and has 2")
	c.start(s2[0])
	began := time.Now()
	c.awaitWhole(2)
	t.Log("it had its share after", time.Since(began))
	l.progress()
	l.verify("kept")

	t.Log("a whole replica set loses its volumes")
	c.loseVolumes(s1...)
	c.start(s1...)
	c.awaitWaiting(s1[0], "none of its running nodes has data")
	t.Log("and the other one is down")
	c.kill(s2...)
	c.awaitWaiting(s1[0], "no node of replica set s2 was found")
	require.Equal(t, []int{1, 1}, []int{c.logged(created), c.logged(added)})
}

func TestPods_doNotBootstrapAgainWhileOneHasData(t *testing.T) {
	c := install(t)
	c.start(s1...)
	c.awaitWhole(1)
	c.kill(s1[2])
	c.loseVolumes(s1[:2]...)
	c.start(s1[:2]...)
	c.awaitWaiting(s1[0], "needs exactly 3 nodes and has 2")
	c.start(s1[2])
	c.awaitWaiting(s1[0], "switchyard recover")
	require.Equal(t, 1, c.logged(created))
}

func TestPods_stayWhileAnotherMemberIsDown(t *testing.T) {
	c := install(t, "--set", "preStop.pauseSeconds=0,console.enabled=true")
	c.start(s1...)
	c.awaitWhole(1)
	l := c.startLoad()
	first := c.beginDelete(s1[0])
	<-first.exited
	_, err := c.exec(s1[2], "health", "--can-stop", "--reserve")
	require.ErrorContains(t, err, "sy-s1-0 has reserved")
	_, err = c.exec(s1[2], "health", "--can-stop", "--reserve", "--address", c.running[s1[0]].ip+":7483")
	require.ErrorContains(t, err, "own machine")
	c.finishDelete(s1[0], first)
	eventually(t, "the next pod knows", func() error {
		if out, _ := c.exec(s1[2], "health", "--can-stop"); !strings.Contains(out, "sy-s1-0 is down") {
			return errors.New(out)
		}
		return nil
	})
	hook := c.beginDelete(s1[2])
	l.progress()
	select {
	case <-hook.exited:
		t.Fatal("the hook has let a second member stop")
	default:
	}
	c.start(s1[0])
	c.finishDelete(s1[2], hook)
	l.progress()
	l.verify("live", "kept")
}

func TestPods_neverGossipTheirPredecessorsAddress(t *testing.T) {
	c := install(t)
	c.start(s1...)
	c.awaitWhole(1)
	c.freezeDNS()
	c.kill(s1[0])
	c.env = []string{"SWITCHYARD_CLUSTER_GOSSIP_ADVERTISE=sy-s1-0.sy-nodes:7482"}
	c.start(s1[0])
	c.awaitLogged("is not an address of this machine")
	c.thawDNS()
	c.awaitWhole(1)
	require.Equal(t, 1, c.logged("gossip="+c.running[s1[0]].ip+":7482"))
}

func TestJobs_backUpToAVolumeAndRestoreIntoANewCluster(t *testing.T) {
	values := append([]string{"--set", "backup.enabled=true,backup.keepLast=1,backup.encryptionKey.name=backups,backup.encryptionKey.key=key"}, mutualTLS...)
	c := install(t, values...)
	file := filepath.Join(c.dir, "backup.key")
	run(t, filepath.Join(sandbox, "switchyard"), "backup", "key", file)
	key, err := os.ReadFile(file)
	require.NoError(t, err)
	c.files["Secret/backups"] = map[string]string{"key": string(key)}
	c.runJobs()
	c.start(s1...)
	c.awaitWhole(1)
	l := c.startLoad()
	t.Log(c.runJob("sy-backup"))
	l.progress()
	l.stop()
	t.Log(c.runJob("sy-backup"))

	c.loseVolumes(s1...)
	c.upgrade(append(values, "--set", "clusterId=second,restore.wait=true")...)
	c.start(s1...)
	for _, name := range s1 {
		c.awaitWaiting(name, "waits for a restore")
	}
	t.Log(c.runJob("sy-restore"))
	c.awaitWhole(1)
	l.verify("live", "kept")
}
