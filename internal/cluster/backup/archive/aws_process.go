package archive

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// fromProcess runs a profile's credential_process. The library knows no quotes, and insists on an argument.
func fromProcess(cc *credentials.CredContext, command string) (v credentials.Value, err error) {
	words := splitCommand(command, runtime.GOOS == "windows")
	if len(words) == 0 {
		return v, errors.New("credential_process is empty or has an unclosed quote")
	}
	// Releases have accepted quotes around the whole command.
	if inner := strings.Fields(words[0]); len(words) == 1 && len(inner) > 1 && !isProgram(words[0]) && isProgram(inner[0]) {
		words = inner
	}
	ctx, cancel := context.WithTimeout(cmp.Or(cc.Context, context.Background()), requestTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return v, fmt.Errorf("credential_process: %w: %.300q", err, strings.TrimSpace(string(exit.Stderr)))
	} else if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return v, fmt.Errorf("credential_process: %w", err)
	}
	if json.Unmarshal(out, &v) != nil || v.AccessKeyID == "" || v.SecretAccessKey == "" {
		return v, errors.New("credential_process must print JSON with AccessKeyId and SecretAccessKey")
	}
	v.SignerType = credentials.SignatureV4
	return v, nil
}

func isProgram(name string) bool {
	_, err := exec.LookPath(name)
	return err == nil
}

// splitCommand returns the words of a command as a shell sees them, without expanding any, or nil if a quote is not closed.
func splitCommand(command string, windows bool) (words []string) {
	var quote byte
	for i, between := 0, true; i < len(command); i++ {
		c := command[i]
		if quote == 0 && (c == ' ' || c == '\t') {
			between = true
			continue
		}
		if between {
			words = append(words, "")
			between = false
		}
		rest := command[i+1:]
		switch {
		case c == quote:
			quote = 0
		case quote == 0 && (c == '"' || (c == '\'' && !windows)):
			quote = c
		case c == '\\' && quote != '\'' && rest != "" && (rest[0] == '"' || (!windows && (quote == 0 || rest[0] == '\\'))):
			i++
			fallthrough
		default:
			words[len(words)-1] += command[i : i+1]
		}
	}
	if quote != 0 {
		return nil
	}
	return words
}
