package servercmd

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/switchyard-dev/switchyard/server"
)

// "switchyard dev" keeps ended tasks in the data directories that it creates. Others behave as they always have.

const (
	devKeepCompleted = 7 * 24 * time.Hour
	// devKeepsFile is an empty file that marks such a directory.
	devKeepsFile = "dev-keeps-tasks"
)

func devKeepsTasks(cfg server.Config) bool {
	if cfg.Memory || cfg.DatabaseName() != "" || os.Getenv("SWITCHYARD_MATCHING_KEEP_COMPLETED") != "" {
		return false
	}
	if _, err := os.Stat(filepath.Join(cfg.DataDir, devKeepsFile)); err == nil {
		return true
	}
	entries, err := os.ReadDir(cfg.DataDir)
	return errors.Is(err, fs.ErrNotExist) || (err == nil && len(entries) == 0)
}

// markKeepingTasks must wait until the server has created its store.
func markKeepingTasks(dir string) error {
	return os.WriteFile(filepath.Join(dir, devKeepsFile), nil, 0o600)
}
