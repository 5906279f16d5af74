package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestSource_versionsFollowTagsCommitsAndChanges(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_COMMITTER_DATE", "2030-01-02T03:04:05Z")
	const commit = "git -c user.name=test -c user.email=test@example.com commit -q --allow-empty -m test"
	for _, step := range []struct{ do, version, stamp string }{
		{"git init -q && touch file && git add file && " + commit, untagged[1:] + "+20300102030405.gHEAD", "HEAD"},
		{"git tag v1.2.3-rc.1 && touch untracked", "1.2.3-rc.1", "v1.2.3-rc.1"},
		{commit + " && git tag v1.2.3", "1.2.3", "v1.2.3"},
		{"echo changed >file", "1.2.3+20300102030405.gHEAD.dirty", "v1.2.3+dirty"},
		{commit + " -a", "1.2.3+20300102030405.gHEAD", "HEAD"},
	} {
		if out, err := exec.Command("sh", "-c", step.do).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", step.do, err, out)
		}
		s, err := readSource()
		if err != nil {
			t.Fatal(err)
		}
		want := strings.ReplaceAll(step.version+" "+step.stamp, "HEAD", s.commit[:8])
		if got := s.version() + " " + s.stamp(); got != want {
			t.Errorf("after %s: got %s, want %s", step.do, got, want)
		}
	}
}

func TestPlatforms_areChecked(t *testing.T) {
	if got, err := parsePlatforms("linux/arm64, windows/amd64 linux/arm64"); err != nil || len(got) != 2 {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := parsePlatforms("linux/amd46"); err == nil {
		t.Error("a mistyped platform was accepted")
	}
}

func TestTags_needAPythonEquivalentForTheSDKs(t *testing.T) {
	for tag, want := range map[string]bool{"": true, "v1.2.3": true, "v1.2.3-rc.1": true, "v1.2.3-beta2": true, "v1.2.3-1": false, "v1.2.3-next": false} {
		if got := pythonTag.MatchString(tag); got != want {
			t.Errorf("%q: got %t, want %t", tag, got, want)
		}
	}
}
