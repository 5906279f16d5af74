package textfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRead_decodesOrNamesTheFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	require.NoError(t, os.WriteFile(path, []byte("\xff\xfek\x00\r\x00\n\x00"), 0o600))
	text, err := Read(path)
	require.NoError(t, err)
	require.Equal(t, "k\n", text)

	require.NoError(t, os.Truncate(path, MaxBytes+1))
	_, err = Read(path)
	require.ErrorContains(t, err, path+" is larger than")
}

func TestExpandHome_leavesAPathThatHoldsDataAsItIsWritten(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "/home/ann")
	require.NoError(t, os.MkdirAll("~/empty", 0o700))
	require.NoError(t, os.MkdirAll("~/used/raft", 0o700))
	for path, want := range map[string]string{
		"~/new": "/home/ann/new", "~/empty": "/home/ann/empty", "~/used": "~/used", "./~/new": "./~/new", "~backup": "~backup", "": "",
	} {
		got, err := ExpandHome(path)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	_, err := ExpandHome("~bob/data")
	require.ErrorContains(t, err, "~bob is not expanded")
	t.Setenv("HOME", "")
	_, err = ExpandHome("~/new")
	require.ErrorContains(t, err, "cannot expand ~")
}

func TestExpandHome_createsNothingThatIsNamedAfterAVariable(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", "/home/ann")
	require.NoError(t, os.MkdirAll("$HOME/used/raft", 0o700))
	require.NoError(t, os.MkdirAll("$OLD/raft", 0o700))
	for path, want := range map[string]string{
		"$HOME/new": "/home/ann/new", "${HOME}/new": "/home/ann/new", "$HOME": "$HOME", "$HOME/used": "$HOME/used", "./$HOME/new": "./$HOME/new",
		"$OLD": "$OLD", "c$/a$b": "c$/a$b",
	} {
		got, err := ExpandHome(path)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	for path, name := range map[string]string{
		"$STATE/data": "$STATE", "a/${USER}/b": "${USER}", "~/data-$HOSTNAME": "$HOSTNAME", "a/$dir": "$dir", "$(POD)": "$(POD)", "%APPDATA%/a": "%APPDATA%",
	} {
		_, err := ExpandHome(path)
		require.ErrorContains(t, err, name+" is not expanded")
	}
}
