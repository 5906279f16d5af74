//go:build linux

package main

import (
	"fmt"
	"os"
	"strings"
	"time"
)

// These follow docs/credentials.md. No program of the shop restarts.

var rotationSteps = []string{"add", "use", "finish"}

// instructions is the output of the commands that change a cluster's files.
type instructions struct {
	// Files has a directory for each node, or none.
	Files    []string
	Settings map[string]any
	Restart  bool
}

// follow runs such a command, and does what it says on all nodes, also on those that have yet to start.
func (r *shopRun) follow(args ...string) error {
	r.say("$ switchyard %s", strings.Join(args, " "))
	var todo instructions
	if err := r.query(&todo, append(args, "--dir", r.clusterFile())...); err != nil {
		return err
	}
	for i, dir := range todo.Files {
		if err := command("cp", "-r", dir+"/.", r.clusterFile(r.nodes[i].name)); err != nil {
			return err
		}
	}
	for name, value := range todo.Settings {
		for _, n := range r.nodes {
			n.setEnv(settingVariable(name, value))
		}
	}
	if todo.Restart {
		return r.rollingRestart()
	}
	r.sleep(r.between(1, 3))
	return nil
}

// settingVariable returns a setting in the form of the environment.
func settingVariable(name string, value any) string {
	list, ok := value.([]any)
	if !ok {
		list = []any{value}
	}
	var texts []string
	for _, item := range list {
		texts = append(texts, fmt.Sprint(item))
	}
	return "SWITCHYARD_" + strings.ToUpper(strings.ReplaceAll(name, ".", "_")) + "=" + strings.Join(texts, ",")
}

// rollingRestart follows docs/operations.md.
func (r *shopRun) rollingRestart() error {
	for _, n := range r.serving {
		health := "switchyard health --config " + r.clusterFile(n.name, "switchyard.yaml") + " --wait 1m"
		if err := r.enter(health + " --can-stop --reserve"); err != nil {
			return err
		}
		// A busy node may use its shutdown_timeout for its calls, and again for its store.
		if _, err := n.stopWithin(waitLimit); err != nil {
			return err
		}
		r.start(n)
		if err := r.enter(health); err != nil {
			return err
		}
	}
	return nil
}

// replaceAuthority ends with a rolling restart, because open connections would hide a client that still trusts only the old CA.
func (r *shopRun) replaceAuthority() error {
	if err := r.follow("cluster", "renew"); err != nil {
		return err
	}
	for _, step := range rotationSteps {
		if err := r.follow("cluster", "rotate", "ca", step); err != nil {
			return err
		}
	}
	if err := r.rollingRestart(); err != nil {
		return err
	}
	return r.awaitProgress()
}

func (r *shopRun) replaceSecret() error {
	for _, step := range rotationSteps {
		if err := r.follow("cluster", "rotate", "secret", step); err != nil {
			return err
		}
	}
	return nil
}

// replaceKeys replaces the root key, and the API keys of all programs.
func (r *shopRun) replaceKeys() error {
	for _, step := range rotationSteps {
		if err := r.follow("cluster", "rotate", "root-key", step); err != nil {
			return err
		}
		if err := r.readRootKey(); err != nil {
			return err
		}
	}
	keys := r.shop.APIKeys()
	if r.monitor != nil {
		keys = append(keys, r.monitor.key)
	}
	for _, key := range keys {
		r.say("the key of %s is replaced", key.Name)
		if err := key.Replace(r.operate, func() { r.sleep(3 * time.Second) }); err != nil {
			return err
		}
	}
	return r.awaitProgress()
}

func (r *shopRun) readRootKey() error {
	key, err := os.ReadFile(r.clusterFile("root.key"))
	r.rootKey = strings.TrimSpace(string(key))
	return err
}

// awaitProgress waits until the shop has had every sort of effect once more. A later fault may restart its programs, which would
// hide that they had stopped working.
func (r *shopRun) awaitProgress() error {
	before, err := r.shop.Ledger()
	if err != nil {
		return err
	}
	return r.eventually(waitLimit, func() error {
		r.sleep(time.Second)
		ledger, err := r.shop.Ledger()
		if err != nil {
			return err
		}
		return hasEveryEffect(ledger[len(before):])
	})
}
