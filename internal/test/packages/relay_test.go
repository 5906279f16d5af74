//go:build linux

package packages

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRelayService_servesSeveralDatabasesAndKeepsTheirSecrets(t *testing.T) {
	need(t, "pg_createcluster", "psql", "curl")
	m := machineWithDeb(t)
	m.startService()
	m.env = append(m.env, "SWITCHYARD_API_KEY="+m.run("switchyard", "access", "bootstrap"))
	m.shell(`version=$(ls /usr/lib/postgresql | tail -1)
		install -d -o postgres /run/postgresql
		pg_createcluster --port 5999 $version relays -- --auth trust --no-sync
		pg_ctlcluster --skip-systemctl-redirect $version relays start
		relay() {
			url="postgres:///$1?user=postgres&port=5999&host=$2"
			createdb --port 5999 --username postgres $1
			switchyard outbox sql | psql "$url"
			psql "$url" -c "SELECT switchyard_outbox.add('$1', 'welcome')"
			printf '%s\n' "SWITCHYARD_OUTBOX_URL=$url" "SWITCHYARD_API_KEY=$(switchyard access key add $1 --can add)" "$3" >/etc/switchyard/relays/$1.env
			systemctl enable --now switchyard-relay@$1
		}
		relay shop 127.0.0.1 METRICS_LISTEN=127.0.0.1:7489
		relay blog /run/postgresql 'RELAY_ARGS=--keep-marks 24h'`)
	m.await("sh", "-c", "switchyard task list shop | grep welcome && switchyard task list blog | grep welcome")
	assert.Contains(t, m.run("curl", "-sS", "http://127.0.0.1:7489/metrics"), "switchyard_outbox_database_up 1")

	const shop, blog = "switchyard-relay@shop", "switchyard-relay@blog"
	assert.Equal(t, "700 root", m.run("stat", "-c", "%a %U", "/etc/switchyard/relays"))
	assert.NotRegexp(t, "swyd_|postgres:", m.run("systemctl", "show", shop))
	assert.NotContains(t, []string{"0", m.property("switchyard", "UID"), m.property(blog, "UID")}, m.property(shop, "UID"))
	assert.Equal(t, "0", m.property(shop, "NRestarts"))

	pid := m.property(shop, "MainPID")
	m.run("dpkg", "--remove", "switchyard")
	m.shell("test ! -e /proc/" + pid + " -a ! -L /etc/systemd/system/multi-user.target.wants/" + shop + ".service -a -e /etc/switchyard/relays/shop.env")
}
