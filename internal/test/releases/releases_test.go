package releases

import (
	"regexp"
	"slices"
	"testing"
)

func TestCommits_areHashesAndBeginWithTheFirstRelease(t *testing.T) {
	commits := Commits()
	if len(commits) < 5 || !slices.Equal(commits[:5], []string{"15dfdb1", "1c08e9f6", "e1517758", "229672a9", "04c242f4"}) {
		t.Fatalf("got %q; a release is never taken off the list", commits)
	}
	hash := regexp.MustCompile(`^[0-9a-f]{7,40}$`)
	for _, commit := range commits {
		if !hash.MatchString(commit) {
			t.Errorf("%q is not the hash of a commit", commit)
		}
	}
}
