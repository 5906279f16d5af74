package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// source is the commit that is released.
type source struct {
	commit string
	time   time.Time // of the commit; every file in the release has it
	tag    string    // the latest version tag, if any
	tagged bool      // the tag is on this commit
	dirty  bool
}

// untagged stands in for the tag in a clone that has none. It is version.Release.
const untagged = "v0.6.0"

var versionTag = regexp.MustCompile(`^v\d+\.\d+\.\d+(-[0-9A-Za-z.]+)?$`)

func readSource() (source, error) {
	var s source
	head, err := git("log", "-1", "--no-show-signature", "--format=%H %ct")
	if err != nil {
		return s, fmt.Errorf("a release is built from a git clone: %w", err)
	}
	commit, seconds, _ := strings.Cut(head, " ")
	unix, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		return s, err
	}
	s.commit, s.time = commit, time.Unix(unix, 0).UTC()
	changes, err := git("status", "--porcelain", "--untracked-files=no")
	if err != nil {
		return s, err
	}
	s.dirty = changes != ""
	// With --always, git names the commit if there is no such tag.
	tag, err := git("describe", "--tags", "--match=v[0-9]*", "--abbrev=0", "--always")
	if err != nil || !strings.HasPrefix(tag, "v") {
		return s, err
	}
	if !versionTag.MatchString(tag) {
		return s, fmt.Errorf("the tag %q is not a version such as v1.2.3 or v1.2.3-rc.1", tag)
	}
	at, err := git("rev-parse", tag+"^{commit}")
	s.tag, s.tagged = tag, at == commit
	return s, err
}

func git(args ...string) (string, error) {
	cmd := exec.Command("git", args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w", args[0], err)
	}
	return strings.TrimSpace(string(out)), nil
}

// version names files and packages. dpkg and rpm sort a commit after its tag and earlier commits, and before the next tag.
func (s source) version() string {
	v := strings.TrimPrefix(cmp.Or(s.tag, untagged), "v")
	if s.tagged && !s.dirty {
		return v
	}
	v += "+" + s.time.Format("20060102150405") + ".g" + s.commit[:8]
	if s.dirty {
		v += ".dirty"
	}
	return v
}

// stamp is the version that the program reports, in the form of internal/base/version.
func (s source) stamp() string {
	v := s.commit[:8]
	if s.tagged {
		v = s.tag
	}
	if s.dirty {
		v += "+dirty"
	}
	return v
}
