package servercmd

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// awaitParent returns nil when the process that started this one has ended.
func awaitParent(ctx context.Context) error {
	parent, err := windows.OpenProcess(windows.SYNCHRONIZE, false, uint32(os.Getppid()))
	if errors.Is(err, windows.ERROR_INVALID_PARAMETER) { // There is no such process any more.
		return nil
	} else if err != nil {
		return err
	}
	defer windows.CloseHandle(parent)
	for ctx.Err() == nil {
		const milliseconds = 100
		if event, err := windows.WaitForSingleObject(parent, milliseconds); err != nil || event == windows.WAIT_OBJECT_0 {
			return err
		}
	}
	return ctx.Err()
}
