//go:build linux

package packages

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestPushService_deliversTasksAndKeepsItsSecrets(t *testing.T) {
	need(t, "python3", "curl")
	m := machineWithDeb(t)
	m.startService()
	m.env = append(m.env, "SWITCHYARD_API_KEY="+m.run("switchyard", "access", "bootstrap"))
	m.shell(`systemd-run python3 -c 'from wsgiref.simple_server import make_server
def app(request, respond):
    request["wsgi.input"].read(int(request["CONTENT_LENGTH"]))
    respond("204 No Content", [])
    return []
make_server("127.0.0.1", 8099, app).serve_forever()'
		printf '%s\n' PUSH_URL=http://127.0.0.1:8099/tasks METRICS_LISTEN=127.0.0.1:7490 'PUSH_ARGS=--task-timeout 50s' \
			"SWITCHYARD_PUSH_SECRET=whsec_$(head -c 32 /dev/urandom | base64)" \
			"SWITCHYARD_API_KEY=$(switchyard access key add push --can work)" >/etc/switchyard/push/mail.env
		switchyard add mail welcome
		systemctl enable --now switchyard-push@mail`)
	m.await("sh", "-c", `curl -sS http://127.0.0.1:7490/metrics | grep 'code="204"' && curl -fsS http://127.0.0.1:7490/readyz`)

	const unit = "switchyard-push@mail"
	assert.Equal(t, "700 root", m.run("stat", "-c", "%a %U", "/etc/switchyard/push"))
	assert.NotRegexp(t, "swyd_|whsec_", m.run("systemctl", "show", unit))
	assert.NotContains(t, []string{"0", m.property("switchyard", "UID")}, m.property(unit, "UID"))
	assert.Equal(t, "0", m.property(unit, "NRestarts"))

	pid := m.property(unit, "MainPID")
	m.run("dpkg", "--remove", "switchyard")
	m.shell("test ! -e /proc/" + pid + " -a ! -L /etc/systemd/system/multi-user.target.wants/" + unit + ".service -a -e /etc/switchyard/push/mail.env")
}
