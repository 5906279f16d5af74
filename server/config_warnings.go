package server

import (
	"fmt"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/base/textfile"
)

// isPath reports whether a setting names a file or a directory.
func (s Setting) isPath() bool {
	return slices.ContainsFunc([]string{"_dir", "_file", ".cert", ".key", ".ca"}, func(end string) bool { return strings.HasSuffix(s.Name, end) })
}

const bareTilde = "data_dir is a bare ~, which YAML reads as no value, not as the home directory"

// expandPaths expands ~ and $HOME in the settings that are paths.
func (c *Config) expandPaths() error {
	// No other path can be the home directory, so there a bare ~ can only mean null.
	if c.tildeDataDir = c.tildeDataDir && !c.Memory && !c.Postgres.given(); c.tildeDataDir && !textfile.InUse(c.DataDir) {
		return fmt.Errorf("%s; write a path such as ~/switchyard-data, or remove the line to use %s", bareTilde, c.DataDir)
	}
	for _, s := range Settings() {
		if v := reflect.ValueOf(c).Elem().FieldByIndex(s.index); s.isPath() {
			path, err := textfile.ExpandHome(v.String())
			if err != nil {
				return fmt.Errorf("%s: %w", s.Name, err)
			}
			v.SetString(path)
		}
	}
	return nil
}

// otherVariable matches the variables that are no settings and no mistakes: those of the command, those that "switchyard work"
// sets, and those that Kubernetes sets for services whose names begin with "switchyard".
var otherVariable = regexp.MustCompile(`^` + envPrefix + `((ADMIN_)?ADDRESS|API_KEY|BACKUP_.*|CA|CLIENT_(CERT|KEY)|NAMESPACE|OUTBOX_URL(_FILE)?|PUSH_SECRET|PROFILE|PROFILES_FILE|` +
	`QUEUE|TASK_.*|HEADERS|HEADER_.*|(.*_)?(SERVICE_HOST|PORT(_.*)?))$`)

// Warnings returns what probably does not do what was meant, in a configuration and in the environment from which it was loaded.
// They never contain the value of a secret.
func (c Config) Warnings(environ []string) (warnings []string) {
	if c.tildeDataDir {
		warnings = append(warnings, fmt.Sprintf("%s; the data is in %s, so write that", bareTilde, c.DataDir))
	}
	warnings = append(warnings, c.postgresWarnings()...)
	warnings = append(warnings, c.alertsWarnings()...)
	all := Settings()
	for _, s := range all {
		switch text, _ := reflect.ValueOf(c).FieldByIndex(s.index).Interface().(string); {
		case s.isPath() && textfile.Unexpanded(text) && filepath.IsAbs(text):
			warnings = append(warnings, fmt.Sprintf("%s is %s as it is written, because variables are not expanded; move it and write the full path", s.Name, text))
		case s.isPath() && textfile.Unexpanded(text):
			warnings = append(warnings, fmt.Sprintf("%s is %s in the working directory, because it exists there as it is written; "+
				"move it and write the full path, or write ./%[2]s to keep it there", s.Name, text))
		case text != strings.TrimSpace(text):
			warnings = append(warnings, s.Name+" begins or ends with a space or a line break, which counts as a part of its value")
		}
	}
	for _, e := range environ {
		variable, _, _ := strings.Cut(e, "=")
		name, ours := strings.CutPrefix(strings.ToUpper(variable), envPrefix)
		if !ours || otherVariable.MatchString(variable) || slices.ContainsFunc(all, func(s Setting) bool { return s.Env == variable }) {
			continue
		}
		warning := variable + " is not a setting, so it is ignored"
		near := slices.MinFunc(all, func(a, b Setting) int { return distance(envPrefix+name, a.Env) - distance(envPrefix+name, b.Env) })
		if distance(envPrefix+name, near.Env) <= len(name)/3 {
			warning += "; did you mean " + near.Env + "?"
		}
		warnings = append(warnings, warning)
	}
	return warnings
}
