//go:build linux

package kubernetes

import (
	"cmp"
	"regexp"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/outbox"
)

const shopRelay = "relays.shop.secret.name=db,relays.shop.secret.key=uri,relays.shop.apiKey.name=relay,relays.shop.apiKey.key=key"

func TestPods_relayAnOutboxWithAKeyThatCanOnlyAdd(t *testing.T) {
	for name, args := range map[string][]string{"plain": nil, "mutual TLS": mutualTLS} {
		t.Run(name, func(t *testing.T) {
			url := newDatabase(t)
			require.NoError(t, pgtest.Exec(url, outbox.Migration()))
			c := install(t, append([]string{"--set", "members=1," + shopRelay}, args...)...)
			c.start(s1[0])
			c.awaitReady()
			out, err := c.exec(s1[0], "access", "key", "add", "relay", "--can", "add")
			require.NoError(t, err)
			c.files["Secret/db"] = map[string]string{"uri": url}
			c.files["Secret/relay"] = map[string]string{"key": regexp.MustCompile(`swyd_\w+_\w+`).FindString(out)}

			// start would put the pod behind the services of the nodes.
			p := c.create("relay", "sy-relay-shop")
			in := p.spec.Containers[0]
			require.Equal(t, "/livez", in.Readiness.Get.Path, "an outage of the database must not block a drain")
			p.process = launch(t, c.command(p, in, append([]string{"/switchyard"}, in.Args...)...), p.root+".log")
			c.running[p.name] = p
			eventually(t, "the relay is ready", func() error { return cmp.Or(p.probe(in.Liveness), p.probe(in.Readiness)) })

			var id string
			require.NoError(t, pgtest.Query(url, "SELECT switchyard_outbox.add('mail', 'welcome')", &id))
			eventually(t, "the task has arrived", func() error {
				_, err := c.exec(s1[0], "task", "get", "mail", id)
				return err
			})
			_, err = c.exec(p.name, "outbox", "status")
			require.NoError(t, err)
			require.Zero(t, p.end(syscall.SIGTERM))
			require.Zero(t, c.logged(pgtest.Password))
		})
	}
}
