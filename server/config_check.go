package server

import (
	"context"
	"fmt"
	"net"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/switchyard-dev/switchyard/internal/base/textfile"
	"github.com/switchyard-dev/switchyard/internal/base/yamltext"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// ConfigReport is the result of [CheckConfig]. Each entry is a sentence for people, without the value of any secret.
type ConfigReport struct {
	// Errors keep the node from starting, or from working once it has.
	Errors []string
	// Warnings probably do not do what was meant.
	Warnings []string
}

// CheckConfig returns all that is wrong with a configuration, where [LoadConfig] and [New] stop at the first problem. It
// also checks the files, addresses and data directory or database that the configuration names, as the current user on this machine.
// It writes nothing and takes no lock or port, so the node may be running. ctx bounds the lookups of host names, and the
// calls to PostgreSQL.
func CheckConfig(ctx context.Context, path string, environ []string) ConfigReport {
	k := configCheck{now: time.Now(), lookUp: func(host string) ([]net.IP, error) { return net.DefaultResolver.LookupIP(ctx, "ip", host) }}
	return k.run(ctx, path, environ)
}

// configCheck collects the problems of a configuration.
type configCheck struct {
	ConfigReport
	c      Config
	now    time.Time
	lookUp func(host string) ([]net.IP, error)
}

func (k *configCheck) fail(err error) {
	if err != nil && !slices.Contains(k.Errors, err.Error()) {
		k.Errors = append(k.Errors, err.Error())
	}
}

func (k *configCheck) failf(format string, args ...any) { k.fail(fmt.Errorf(format, args...)) }

func (k *configCheck) warnf(format string, args ...any) {
	k.Warnings = append(k.Warnings, fmt.Sprintf(format, args...))
}

func (k *configCheck) run(ctx context.Context, path string, environ []string) ConfigReport {
	var err error
	if k.c, err = readConfig(path, environ); err != nil && !k.readLeniently(path, environ) {
		return k.ConfigReport
	}
	if len(k.Errors) == 0 {
		k.fail(err)
	}
	k.try((*Config).expandPaths)
	host, _ := os.Hostname()
	k.c.nameAfterHost(host)
	k.c.expandIP()
	k.Warnings = k.c.Warnings(environ)
	for _, err := range k.c.allInvalid() {
		k.fail(err)
	}
	k.checkAddresses()
	k.checkCertificates()
	k.checkAccess()
	k.checkData()
	k.checkPostgres(ctx)
	k.checkRisks()
	return k.ConfigReport
}

// readLeniently reads each setting by itself, so that one mistake does not hide the next. It returns false if the file is
// not a YAML mapping at all.
func (k *configCheck) readLeniently(path string, environ []string) bool {
	k.c = DefaultConfig()
	if path != "" {
		text, err := textfile.Read(path)
		if err != nil {
			k.fail(err)
			return false
		}
		scratch := DefaultConfig()
		whole := scratch.parse(text)
		k.c.tildeDataDir = scratch.tildeDataDir
		if root, _ := yamltext.Parse(text); root != nil && root.Kind == yaml.MappingNode {
			k.decodeEach(root, reflect.ValueOf(&k.c).Elem(), "", map[string]int{})
		} else if whole != nil {
			k.fail(whole)
			return false
		}
	}
	for _, variable := range environ {
		if strings.HasPrefix(variable, envPrefix) {
			k.try(func(c *Config) error { return c.override([]string{variable}) })
		}
	}
	return true
}

// try makes a change unless it fails. One that fails may leave a zero behind, which would look like a second mistake.
func (k *configCheck) try(change func(*Config) error) {
	before := k.c
	if err := change(&k.c); err != nil {
		k.c = before
		k.fail(err)
	}
}

func (k *configCheck) decodeEach(node *yaml.Node, group reflect.Value, groupName string, lines map[string]int) {
	for pair := range slices.Chunk(node.Content, 2) {
		key, value := pair[0], pair[1]
		name := strings.TrimPrefix(groupName+"."+key.Value, ".")
		if inner := fieldNamed(group, key.Value); inner.Kind() == reflect.Struct && value.Kind == yaml.MappingNode && lines[name] == 0 {
			lines[name] = key.Line
			k.decodeEach(value, inner, name, lines)
			continue
		}
		k.try(func(*Config) error { return decodeGroup(&yaml.Node{Content: pair}, group, groupName, lines) })
	}
}

// allInvalid returns the errors of Validate for all settings, not just the first. It begins with a configuration that is
// valid and lacks nothing, and moves c's settings into it for as long as that stays valid. Those left over are at fault.
func (c Config) allInvalid() []error {
	first := c.Validate()
	if first == nil {
		return nil
	}
	sound, files := DefaultConfig(), TLSConfig{Cert: "-", Key: "-", CA: "-"}
	sound.TLS = files
	if cl := &sound.Cluster; c.clustered() {
		sound.Node.Name, cl.ID, cl.TLS, cl.Secret = "-", "-", files, strings.Repeat("-", membership.MinSecret)
		cl.Advertise, cl.GossipAdvertise = cl.Listen, cl.Gossip
	}
	var errs []error
	for pending, progress := unitsOfConfig(), true; progress; {
		errs, progress = nil, false
		pending = slices.DeleteFunc(pending, func(index []int) bool {
			next := sound
			reflect.ValueOf(&next).Elem().FieldByIndex(index).Set(reflect.ValueOf(c).FieldByIndex(index))
			if err := next.Validate(); err != nil {
				errs = append(errs, err)
				return false
			}
			sound, progress = next, true
			return true
		})
	}
	return append(errs, first)
}

// unitsOfConfig returns the indexes of the smallest parts of a Config that can be valid without the others.
func unitsOfConfig() (units [][]int) {
	for _, s := range Settings() {
		unit := s.index[:min(len(s.index), 2)]
		if group, _, _ := strings.Cut(s.Name, "."); group == "tls" || group == "access" || group == "postgres" {
			unit = unit[:1]
		}
		units = append(units, unit)
	}
	return slices.CompactFunc(units, slices.Equal)
}

// checkRisks warns of what is valid, but rarely right for a node that others depend on.
func (k *configCheck) checkRisks() {
	c := k.c
	if c.Memory {
		k.warnf("memory: all tasks are lost when the node stops")
	}
	if c.TLS == (TLSConfig{}) && checkAddress(c.Listen) == nil && !IsLoopback(c.Listen) {
		k.warnf("tls: not set, so keys and payloads reach %s unencrypted", c.Listen)
	}
	if c.clustered() && c.Cluster.AllowInsecure && (c.Cluster.TLS == TLSConfig{} || c.Cluster.Secret == "") {
		k.warnf("cluster.allow_insecure: anyone who reaches the node's cluster ports can read and change all data")
	}
	if !c.clustered() && len(c.Cluster.Seeds) > 0 {
		k.warnf("cluster.id: not set, so the node runs alone and ignores cluster.seeds")
	}
}
