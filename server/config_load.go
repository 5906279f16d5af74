package server

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"reflect"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/redact"
	"github.com/switchyard-dev/switchyard/internal/base/safejson"
	"github.com/switchyard-dev/switchyard/internal/base/textfile"
	"github.com/switchyard-dev/switchyard/internal/base/yamltext"
)

// envPrefix begins the environment variable of every setting.
const envPrefix = "SWITCHYARD_"

// Setting describes a setting.
type Setting struct {
	// Name is the name of the setting with dots, such as "log.level".
	Name string
	// Env is the environment variable that overrides it, such as
	// SWITCHYARD_LOG_LEVEL.
	Env string
	// Default is the default value, as it would be written in a file.
	Default string
	// Reloadable says whether [Server.Reload] can change it.
	Reloadable bool

	index []int
}

// Settings returns all settings, in the order of Config.
func Settings() []Setting {
	var all []Setting
	def := reflect.ValueOf(DefaultConfig())
	var walk func(t reflect.Type, prefix string, index []int)
	walk = func(t reflect.Type, prefix string, index []int) {
		for i := range t.NumField() {
			f := t.Field(i)
			if !f.IsExported() {
				continue
			}
			name := prefix + f.Tag.Get("yaml")
			at := append(append([]int(nil), index...), i)
			if f.Type.Kind() == reflect.Struct {
				walk(f.Type, name+".", at)
				continue
			}
			all = append(all, Setting{
				Name:       name,
				Env:        envPrefix + strings.ToUpper(strings.ReplaceAll(name, ".", "_")),
				Default:    written(def.FieldByIndex(at)),
				Reloadable: reloadable(name),
				index:      at,
			})
		}
	}
	walk(def.Type(), "", nil)
	return all
}

// written is a value as one writes it in a file.
func written(v reflect.Value) string {
	if list, ok := v.Interface().([]string); ok {
		return writtenList(list)
	}
	return fmt.Sprint(v.Interface())
}

func writtenList(list []string) string { return "[" + strings.Join(list, ", ") + "]" }

// LoadConfig returns the configuration. It starts with the defaults, whose sizes shrink to fit a small
// [MemoryLimit]. The YAML file at path overrides them, unless path is empty, and the environment
// overrides both. The environment has the format of os.Environ. The result has
// been validated, and a ~ or $HOME at the start of a path has been expanded. Errors name the file, the line and the setting.
func LoadConfig(path string, environ []string) (Config, error) {
	c, err := readConfig(path, environ)
	if err != nil {
		return Config{}, err
	}
	if err := c.expandPaths(); err != nil {
		return Config{}, fmt.Errorf("configuration: %w", err)
	}
	host, _ := os.Hostname() // Without one, Validate says what is missing.
	c.nameAfterHost(host)
	c.expandIP()
	if err := c.Validate(); err != nil {
		return Config{}, fmt.Errorf("configuration: %w", err)
	}
	return c, nil
}

// readConfig overrides the defaults with the file and the environment.
func readConfig(path string, environ []string) (Config, error) {
	c := DefaultConfig()
	c.fitMemory(memoryLimit())
	if path != "" {
		text, err := textfile.Read(path)
		if err != nil {
			return Config{}, fmt.Errorf("configuration: %w", err)
		}
		if err := c.parse(text); err != nil {
			return Config{}, fmt.Errorf("configuration %s: %w", path, err)
		}
	}
	if err := c.override(environ); err != nil {
		return Config{}, fmt.Errorf("configuration from the environment: %w", err)
	}
	return c, nil
}

// parse reads YAML into c. Keys that are not settings are errors.
func (c *Config) parse(text string) error {
	root, err := yamltext.Parse(text)
	if root == nil {
		return err
	}
	if root.Kind != yaml.MappingNode {
		return fmt.Errorf("line %d: expected settings with values, such as listen: 127.0.0.1:7480", root.Line)
	}
	for i := 0; i+1 < len(root.Content); i += 2 {
		if value := root.Content[i+1]; root.Content[i].Value == "data_dir" {
			c.tildeDataDir = value.Tag == "!!null" && value.Value == "~"
		}
	}
	return decode(root, reflect.ValueOf(c).Elem(), "", map[string]int{})
}

// decode sets v, which is the setting or the group of settings with the given name. lines has those that were set before.
func decode(node *yaml.Node, v reflect.Value, name string, lines map[string]int) error {
	line := node.Line
	if node.Kind == yaml.AliasNode {
		node = node.Alias
	}
	switch kind := v.Kind(); {
	case node.Tag == "!!null":
		if kind == reflect.Slice {
			v.SetZero()
		}
	case kind == reflect.Struct && node.Kind == yaml.MappingNode:
		return decodeGroup(node, v, name, lines)
	case kind == reflect.Struct:
		return fmt.Errorf("line %d: %s must contain settings with values", line, name)
	case kind == reflect.Slice && node.Kind == yaml.SequenceNode:
		v.Set(reflect.MakeSlice(v.Type(), 0, len(node.Content)))
		for _, item := range node.Content {
			value := reflect.New(v.Type().Elem()).Elem()
			if err := decode(item, value, name, map[string]int{}); err != nil {
				return err
			}
			if item.Tag != "!!null" {
				v.Set(reflect.Append(v, value))
			}
		}
	case kind == reflect.Slice && (node.Kind != yaml.ScalarNode || v.Type().Elem().Kind() == reflect.Struct):
		return fmt.Errorf("line %d: %s must be a list", line, name)
	case node.Kind != yaml.ScalarNode:
		return fmt.Errorf("line %d: %s must be a single value; put it in quotes if it begins with [ or {", line, name)
	default:
		var text string
		if err := node.Decode(&text); err != nil {
			return fmt.Errorf("line %d: %s: %w", line, name, err)
		}
		if err := set(v, name, text); err != nil {
			return fmt.Errorf("line %d: %s %w", line, name, err)
		}
	}
	return nil
}

// decodeGroup sets the settings in a mapping. A key with dots, such as log.level, stands for nested ones.
func decodeGroup(node *yaml.Node, group reflect.Value, groupName string, lines map[string]int) error {
	for i := 0; i+1 < len(node.Content); i += 2 {
		key, v := node.Content[i], group
		name := strings.TrimPrefix(groupName+"."+key.Value, ".")
		for part := range strings.SplitSeq(key.Value, ".") {
			if v = fieldNamed(v, part); !v.IsValid() {
				return fmt.Errorf("line %d: unknown setting %q%s", key.Line, name, nearest(name))
			}
		}
		if first, twice := lines[name]; twice {
			return fmt.Errorf("line %d: %s is already set in line %d", key.Line, name, first)
		}
		lines[name] = key.Line
		if err := decode(node.Content[i+1], v, name, lines); err != nil {
			return err
		}
	}
	return nil
}

// fieldNamed returns the zero Value if v has no field with that name in YAML.
func fieldNamed(v reflect.Value, name string) reflect.Value {
	for i := 0; v.Kind() == reflect.Struct && i < v.NumField(); i++ {
		if f := v.Type().Field(i); f.IsExported() && f.Tag.Get("yaml") == name {
			return v.Field(i)
		}
	}
	return reflect.Value{}
}

// nearest suggests the setting that name was probably meant to be.
func nearest(name string) string {
	best, bestDistance := "", len(name)/2+1
	candidates := []string{"log", "matching", "storage", "limits", "node", "cluster", "rebalancer", "tracing", "postgres", "alerts"}
	for _, s := range Settings() {
		candidates = append(candidates, s.Name)
	}
	last := name[strings.LastIndexByte(name, '.')+1:]
	for _, c := range candidates {
		d := distance(name, c)
		// The right name at the wrong place is near too.
		if c[strings.LastIndexByte(c, '.')+1:] == last {
			d = min(d, 1)
		}
		if d < bestDistance {
			best, bestDistance = c, d
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf("; did you mean %q?", best)
}

// distance is the number of insertions, deletions and replacements that turn a
// into b.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j]+1, diagonal+1)
		}
	}
	return row[len(b)]
}

// override sets what the environment says.
func (c *Config) override(environ []string) error {
	env := make(map[string]string, len(environ))
	for _, e := range environ {
		if name, value, ok := strings.Cut(e, "="); ok && strings.HasPrefix(name, envPrefix) {
			env[name] = value
		}
	}
	v := reflect.ValueOf(c).Elem()
	for _, s := range Settings() {
		if text, ok := env[s.Env]; ok {
			c.tildeDataDir = c.tildeDataDir && s.Name != "data_dir"
			if err := set(v.FieldByIndex(s.index), s.Name, text); err != nil {
				return fmt.Errorf("%s %w", s.Env, err)
			}
		}
	}
	return nil
}

// choices has the words of the settings that take one, or a list of them. Validate refuses other words.
var choices = map[string][]string{
	"roles":      {RoleFrontend, RoleMatching, RoleStorage},
	"durability": {DurabilityFsync, DurabilityInterval},
	"log.level":  {"debug", "info", "audit", "warn", "error"},
	"log.format": {"text", "json"},
}

// respell returns the value of a setting of type string as Validate wants it.
func respell(name, text string) (string, error) {
	switch {
	case name == "access.rules.can":
		return strings.ToLower(text), nil
	case (name == "matching.spread.start" || name == "matching.spread.end") && text != "":
		at, err := input.Time(text, nil) // Nodes must agree on it, whatever their zones are.
		return at.Format(time.RFC3339Nano), err
	}
	return input.Respell(text, choices[name]...), nil
}

// set parses text into the setting with the given name. The error continues that name.
func set(v reflect.Value, name, text string) (err error) {
	whole, whole64 := input.Int[int], input.Int[int64]
	if strings.Contains(name, "_bytes") {
		whole, whole64 = input.Size[int], input.Size[int64]
	}
	switch p := v.Addr().Interface().(type) {
	case *string:
		*p, err = respell(name, text)
	case *bool:
		*p, err = input.Bool(text)
	case *time.Duration:
		*p, err = input.Duration(text)
	case *float64:
		*p, err = input.Number(text)
	case *int:
		*p, err = whole(text)
	case *int64:
		*p, err = whole64(text)
	case *[]string:
		*p = input.List(text)
		for i := 0; i < len(*p) && err == nil; i++ {
			(*p)[i], err = respell(name, (*p)[i])
		}
	case *[]AccessRule:
		*p = nil
		var root *yaml.Node
		if root, err = yamltext.Parse(text); root != nil {
			err = decode(root, v, name, nil)
		}
		if err != nil {
			return fmt.Errorf("must be a list of rules in YAML: %w", err)
		}
	default:
		return fmt.Errorf("has the type %v, which is not supported", v.Type())
	}
	return err
}

// NewLogger creates a logger with the settings of the configuration.
func (c Config) NewLogger(w io.Writer) (*slog.Logger, error) {
	level, err := c.Log.level()
	if err != nil {
		return nil, fmt.Errorf("log.level: %w", err)
	}
	w = redact.Writer{To: w}
	variable := new(slog.LevelVar)
	variable.Set(level)
	o := &slog.HandlerOptions{Level: variable, ReplaceAttr: audit.NameLevel}
	if c.Log.Format == "json" {
		return slog.New(leveledHandler{slog.NewJSONHandler(safejson.Writer{To: w}, o), variable}), nil
	}
	return slog.New(leveledHandler{slog.NewTextHandler(w, o), variable}), nil
}
