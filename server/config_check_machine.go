package server

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/net/port"
	"github.com/switchyard-dev/switchyard/internal/node"
)

// These are the parts of CheckConfig that look at the machine. They skip the settings that Validate refuses.

// checkAddresses checks that the node could listen where it is told to. Whether a port is free says nothing, since the node may be running.
func (k *configCheck) checkAddresses() {
	c := k.c
	type listener struct{ setting, address string }
	all := []listener{{"listen", c.Listen}, {"admin.listen", c.Admin.Listen}, {"health.listen", c.Health.Listen}, {"console.listen", c.Console.Listen}}
	if c.clustered() {
		all = append(all, listener{"cluster.listen", c.Cluster.Listen}, listener{"cluster.gossip", c.Cluster.Gossip})
	}
	taken := map[int][]listener{}
	for _, l := range all {
		if checkAddress(l.address) != nil {
			continue
		}
		host, service, _ := net.SplitHostPort(l.address)
		number, err := net.LookupPort("tcp", service)
		if err != nil {
			k.failf("%s: %q is not a port", l.setting, service)
			continue
		}
		for _, other := range taken[number] {
			if number != 0 && (port.Host(other.address) == host || anyHost(other.address) || anyHost(l.address)) {
				k.failf("%s: port %d is also that of %s", l.setting, number, other.setting)
			}
		}
		taken[number] = append(taken[number], l)
		if err := k.canBind(host); err != nil {
			k.failf("%s: this machine cannot listen on %s: %w", l.setting, host, err)
		}
	}
	if c.clustered() {
		k.checkPeers()
	}
}

func (k *configCheck) canBind(host string) error {
	if host != "" && !anyHost(net.JoinHostPort(host, "0")) {
		ips, err := k.lookUp(host)
		if err != nil {
			return err
		}
		// Like net.Listen, this prefers IPv4.
		host = ips[max(0, slices.IndexFunc(ips, func(ip net.IP) bool { return ip.To4() != nil }))].String()
	}
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return cmp.Or(errors.Unwrap(err), err)
	}
	return l.Close()
}

// checkPeers checks the names by which the nodes find each other. A name may come into being only when its node starts.
func (k *configCheck) checkPeers() {
	cl, remote := k.c.Cluster, false
	resolve := func(setting, address string) []net.IP {
		if checkAddress(address) != nil || anyHost(address) {
			return nil
		}
		ips, err := k.lookUp(port.Host(address))
		if err != nil {
			k.warnf("%s: %v", setting, err)
		}
		return ips
	}
	for _, seed := range cl.Seeds {
		remote = slices.ContainsFunc(resolve("cluster.seeds", seed), func(ip net.IP) bool { return !ip.IsLoopback() }) || remote
	}
	own := cmp.Or(cl.GossipAdvertise, cl.Gossip)
	if ips := resolve("cluster.gossip_advertise", own); remote && !anyHost(cl.Gossip) && slices.ContainsFunc(ips, net.IP.IsLoopback) {
		k.warnf("cluster.gossip_advertise: here %s is a loopback address, which other machines cannot reach; use an IP address, or correct /etc/hosts", own)
	}
}

func (k *configCheck) checkCertificates() {
	c := k.c
	if source := k.openCertificate("tls", c.TLS); source != nil {
		if address := cmp.Or(c.Advertise, c.Listen); checkAddress(address) == nil && !anyHost(address) {
			if leaf, err := source.Leaf(); err == nil {
				if err := leaf.VerifyHostname(port.Host(address)); err != nil {
					k.warnf("tls: clients that connect to %s will reject the certificate: %v", address, err)
				}
			}
		}
	}
	if !c.clustered() || c.Cluster.TLS.CA == "" {
		return
	}
	if source := k.openCertificate("cluster.tls", c.Cluster.TLS); source != nil {
		// Nodes are both clients and servers to each other.
		for _, use := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
			if err := source.Verify(use); err != nil {
				k.failf("cluster.tls: other nodes will reject %s: %w", c.Cluster.TLS.Cert, err)
			}
		}
		host := ""
		if address := cmp.Or(c.Cluster.Advertise, c.Cluster.Listen); checkAddress(address) == nil && !anyHost(address) {
			host = port.Host(address)
		}
		for _, err := range node.CheckCertificate(certs.Files(c.Cluster.TLS), c.roles(), host) {
			k.fail(err)
		}
	}
}

// openCertificate checks that a certificate matches its key and is in date. It returns nil if there is none to look at.
func (k *configCheck) openCertificate(setting string, files TLSConfig) *certs.Source {
	if files.Cert == "" || files.Key == "" {
		return nil
	}
	readable := true
	for _, f := range [][2]string{{"cert", files.Cert}, {"key", files.Key}, {"ca", files.CA}} {
		// This also keeps certs.Open, which has no limit, from a path such as /dev/zero.
		if _, err := readSecret(f[1]); f[1] != "" && errors.As(err, new(*fs.PathError)) {
			k.failf("%s.%s: %w", setting, f[0], err)
			readable = false
		} else if info, err := os.Stat(f[1]); err == nil && !info.Mode().IsRegular() {
			k.failf("%s.%s: %s is not a regular file", setting, f[0], f[1])
			readable = false
		}
	}
	if !readable {
		return nil
	}
	source, err := certs.Open(certs.Files(files), slog.New(slog.DiscardHandler))
	if err != nil {
		k.failf("%s: %w", setting, err)
		return nil
	}
	k.checkPrivate(setting+".key", files.Key)
	first := source.FirstToExpire()
	about := fmt.Sprintf("%s: the certificate of %q", setting, first.Subject.CommonName)
	const day = "2006-01-02 15:04 MST"
	if left := first.NotAfter.Sub(k.now); left <= 0 {
		k.failf("%s expired on %s", about, first.NotAfter.Format(day))
	} else if k.now.After(doctor.RenewAt(first.NotBefore, first.NotAfter)) {
		k.warnf("%s expires on %s", about, first.NotAfter.Format(day))
	}
	if leaf, err := source.Leaf(); err == nil && k.now.Before(leaf.NotBefore) {
		k.failf("%s: %s is not valid before %s; check the clock", setting, files.Cert, leaf.NotBefore.Format(day))
	}
	return source
}

func (k *configCheck) checkPrivate(setting, file string) {
	if info, err := os.Stat(file); err == nil && runtime.GOOS != "windows" && info.Mode().Perm()&0o004 != 0 {
		k.warnf("%s: the mode of %s lets every user read it", setting, file)
	}
}

func (k *configCheck) checkAccess() {
	c := k.c
	_, err := rootKey(c.Access.RootKeyFile)
	k.fail(err)
	k.checkPrivate("access.root_key_file", c.Access.RootKeyFile)
	_, err = c.Alerts.secrets()
	k.fail(err)
	k.checkPrivate("alerts.webhook_secret_file", c.Alerts.WebhookSecretFile)
	if c.Access.OIDC.Issuer != "" {
		_, err := c.Access.OIDC.keysClient()
		k.fail(err)
		if file := c.Console.ClientSecretFile; file != "" && c.Console.URL != "" && (c.Console.Listen != "" || c.Console.Shared) {
			if _, err := readSecret(file); err != nil {
				k.failf("console.client_secret_file: %w", err)
			}
		}
	}
	k.checkOutputFile("access.audit_file", c.Access.AuditFile)
	k.checkOutputFile("alerts.state_file", c.Alerts.StateFile)
	if c.Access.RootKeyFile != "" || len(c.Access.Rules) > 0 {
		return
	}
	for _, address := range []string{c.Listen, c.Admin.Listen, c.Console.Listen} {
		switch _, err := os.Stat(filepath.Join(c.DataDir, "meta.json")); {
		case checkAddress(address) != nil, IsLoopback(address):
		case c.Access.AllowAnonymous:
			k.warnf("access.allow_anonymous: until there is an API key, anyone who reaches %s has full access", address)
		case c.admitsAnonymous(address):
		case !c.clustered() && !c.onPostgres() && (c.Memory || errors.Is(err, fs.ErrNotExist)):
			k.fail(errOpen(address))
		default:
			k.warnf("access.root_key_file: not set, so %s is usable only if the store has API keys", address)
		}
	}
}

func (k *configCheck) checkData() {
	c := k.c
	if c.Memory || c.DataDir == "" || !c.has(RoleStorage) || c.onPostgres() {
		return
	}
	// The node creates the directories that are missing.
	existing := c.DataDir
	info, err := os.Stat(existing)
	for errors.Is(err, fs.ErrNotExist) && filepath.Dir(existing) != existing {
		existing = filepath.Dir(existing)
		info, err = os.Stat(existing)
	}
	if err == nil && !info.IsDir() {
		err = fmt.Errorf("%s is not a directory", existing)
	}
	if err == nil {
		err = writable(existing)
	}
	if err != nil {
		k.failf("data_dir: %w", err)
	}
	for _, err := range node.CheckDirectory(c.DataDir, c.Cluster.ID, c.Node.Name, uint32(c.BucketCount)) {
		k.failf("data_dir: %w", err)
	}
	if !filepath.IsAbs(c.DataDir) {
		k.warnf("data_dir: %s is relative, so a node that is started in another directory begins without its data", c.DataDir)
	}
}

func (k *configCheck) checkPostgres(ctx context.Context) {
	c := k.c
	if !c.onPostgres() || c.validatePostgres() != nil {
		return
	}
	k.fail(c.refuseUnusedStore())
	k.checkPrivate("postgres.url_file", c.Postgres.URLFile)
	c.Access.RootKeyFile = "" // checkAccess has reported its problems.
	o, err := c.nodeOptions()
	if err != nil {
		k.fail(err)
		return
	}
	report, err := node.CheckPostgres(ctx, o)
	if err != nil {
		k.failf("postgres: %w", err)
	} else if report.Stopped != "" {
		k.failf("postgres: the replica set has stopped: %s; see docs/postgres.md#lost-commits", report.Stopped)
	}
	for _, w := range report.Warnings {
		k.warnf("postgres: %s", w)
	}
}

// checkOutputFile checks that the node could write a file, unless its name is empty.
func (k *configCheck) checkOutputFile(setting, file string) {
	if file == "" {
		return
	}
	info, err := os.Stat(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = writable(filepath.Dir(file))
	case err == nil && info.IsDir():
		err = fmt.Errorf("%s is a directory", file)
	case err == nil:
		err = writable(file)
	}
	if err != nil {
		k.failf("%s: %w", setting, err)
	}
}
