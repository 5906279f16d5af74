//go:build linux

package kubernetes

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

const mailPush = "push.mail.secret.name=push,push.mail.secret.key=secret,push.mail.apiKey.name=push,push.mail.apiKey.key=key," +
	"push.mail.token.name=push,push.mail.token.key=token"

func TestPods_pushSignedTasksWithAKeyThatCanOnlyWork(t *testing.T) {
	needFlag(t)
	echo := func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, r.Header.Get("Authorization"), r.Header.Get("Webhook-Signature"))
	}
	l, err := net.Listen("tcp", hub+":0")
	require.NoError(t, err)
	app := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(echo)}}
	app.Start()
	defer app.Close()

	for name, args := range map[string][]string{"plain": nil, "mutual TLS": mutualTLS} {
		t.Run(name, func(t *testing.T) {
			c := install(t, append([]string{"--set", "members=1,push.mail.urls={" + app.URL + "}," + mailPush}, args...)...)
			c.start(s1[0])
			c.awaitReady()
			out, err := c.exec(s1[0], "access", "key", "add", "push", "--can", "work")
			require.NoError(t, err)
			c.files["Secret/push"] = map[string]string{
				"key":    regexp.MustCompile(`swyd_\w+_\w+`).FindString(out),
				"secret": "whsec_" + strings.Repeat("A", 32),
				"token":  "hunter2",
			}

			// start would put the pod behind the services of the nodes.
			p := c.create("push", "sy-push-mail")
			in := p.spec.Containers[0]
			p.process = launch(t, c.command(p, in, append([]string{"/switchyard"}, in.Args...)...), p.root+".log")
			c.running[p.name] = p
			eventually(t, "the worker is ready", func() error { return cmp.Or(p.probe(in.Liveness), p.probe(in.Readiness)) })

			id, err := c.exec(s1[0], "add", "mail", "welcome")
			require.NoError(t, err)
			out, err = c.exec(s1[0], "task", "wait", "mail", strings.TrimSpace(id))
			require.NoError(t, err)
			require.Contains(t, out, "Bearer hunter2 v1,")
			require.Zero(t, p.end(syscall.SIGTERM))
			require.Zero(t, c.logged("hunter2"))
		})
	}
}
