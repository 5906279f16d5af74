package patch

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Fits is the release of Go that the edits were reviewed for. That they apply to another one does not show that they are complete there.
const Fits = "go1.27"

//go:embed runtime.go.txt
var additions string

// An edit replaces a text that must occur exactly count times in a file below GOROOT/src.
type edit struct {
	file     string
	count    int
	old, new string
}

// after inserts a line below a text that occurs once.
func after(file, text, line string) edit {
	return edit{file, 1, text, text + "\n" + line}
}

// before inserts a line above a text that occurs once.
func before(file, text, line string) edit {
	return edit{file, 1, text, line + "\n" + text}
}

var edits = []edit{
	// Time advances while goroutines wait for mutexes.
	after("runtime/runtime2.go", "var isIdleInSynctest = [len(waitReasonStrings)]bool{",
		"waitReasonSyncMutexLock: true, waitReasonSyncRWMutexRLock: true, waitReasonSyncRWMutexLock: true,"),
	after("runtime/sema.go", "func internal_sync_nanotime() int64 {", "if true { return simEpoch + SimTime() }"),

	// Hashes are the same in each run, also those of pointers.
	before("runtime/rand.go", "\tglobalRand.state.Init(*seed)", "clear(seed[:])"),
	{"internal/runtime/maps/map.go", 5, "typ.Hasher(", "simHash(typ, "},
	{"internal/runtime/maps/table.go", 4, "typ.Hasher(", "simHash(typ, "},
	{"internal/runtime/maps/runtime.go", 2, "typ.Hasher(", "simHash(typ, "},
	{"internal/runtime/maps/runtime_fast64.go", 3, "if memHashAESImplemented && UseAeshash {",
		"if k := key; typ.Key.Pointers() { hash = simHash(typ, unsafe.Pointer(&k), m.seed) } else if memHashAESImplemented && UseAeshash {"},
	after("internal/runtime/maps/runtime.go", "func rand() uint64",
		"//go:linkname simHash\n//go:noescape\nfunc simHash(typ *abi.MapType, key unsafe.Pointer, seed uintptr) uintptr"),

	// A select visits its channels in the order of their creation, not of their addresses. That order reaches the heap of timers.
	after("runtime/chan.go", "\tlock mutex", "serial uintptr"),
	after("runtime/chan.go", "\tc.dataqsiz = uint(size)", "sim.channels++; c.serial = sim.channels"),
	after("runtime/select.go", "func (c *hchan) sortkey() uintptr {", "if true { return c.serial }"),

	// All other randomness comes from the seed.
	after("runtime/rand.go", "func rand() uint64 {", "if getg().bubble != nil { return simRand() }"),
	{"runtime/select.go", 1, "cheaprandn(uint32(norder + 1))", "randn(uint32(norder + 1))"},
	{"runtime/time.go", 1, "t.rand = cheaprand()", "t.rand = uint32(simRand())"},
	after("crypto/internal/sysrand/rand.go", "import (", `"runtime"`),
	after("crypto/internal/sysrand/rand.go", "func Read(b []byte) {", "if true { runtime.SimRead(b); return }"),

	// The goroutines of the bubble are scheduled by the seed, and never preempted by the real clock.
	after("runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {", "if gp.bubble != nil { simPut(gp, next); return }"),
	after("runtime/proc.go", "func runqempty(pp *p) bool {", "if !sim.runnable.empty() { return false }"),
	before("runtime/proc.go", "\t// Poll network.\n", "if gp := simNext(); gp != nil { return gp, false, false }"),
	{"runtime/proc.go", 1, "\tif preempted && sched.gcwaiting.Load() {", "if gp.bubble != nil { simPut(gp, false) } else if preempted && sched.gcwaiting.Load() {"},
	after("runtime/proc.go", "func Gosched() {", "if simYield() { return }"),
	after("runtime/proc.go", "func retake(now int64) uint32 {", "if true { return 0 }"),
	after("internal/sync/mutex.go", "func (m *Mutex) Lock() {", "simLock()"),
	after("internal/sync/runtime.go", "func runtime_nanotime() int64", "//go:linkname simLock\nfunc simLock()"),

	// Goroutines inherit their process, also through timers.
	after("runtime/runtime2.go", "\tbubble  *synctestBubble", "sim simState"),
	after("runtime/proc.go", "\tnewg.startpc = fn.fn", "newg.sim = simState{}"),
	after("runtime/proc.go", "\t\tnewg.bubble = callergp.bubble", "newg.sim.process = callergp.sim.process"),
	after("runtime/time.go", "type timer struct {", "process *SimProcess"),
	after("runtime/time.go", "\tt := new(timeTimer)", "t.process = getg().sim.process"),
	after("runtime/time.go", "\t\tgp.bubble = bubble", "gp.sim.process = t.process"),

	// Stacks begin large, because growing them took a tenth of the time.
	after("runtime/stack.go", "func gcComputeStartingStackSize() {", "if true { return }"),

	// Each process has its own clocks.
	after("runtime/time.go", "func time_runtimeNow() (sec int64, nsec int32, mono int64) {", "if true { return simNow() }"),
	{"time/time.go", 1, "var startNano int64 = runtimeNano() - 1", "var startNano int64"},
}

// Generate returns the patched files of a toolchain by their paths. root and version are its GOROOT and GOVERSION.
func Generate(root, version string) (map[string]string, error) {
	if !fits(version) {
		return nil, fmt.Errorf("the simulator's patch of the runtime fits %s, but the toolchain is %s; use that release, or review "+
			"internal/test/simulation/patch for this one", Fits, version)
	}
	source := filepath.Join(root, "src")
	files := map[string]string{filepath.Join(source, "runtime", "simulation.go"): additions}
	for _, e := range edits {
		path := filepath.Join(source, filepath.FromSlash(e.file))
		if _, ok := files[path]; !ok {
			text, err := os.ReadFile(path)
			if err != nil {
				return nil, fmt.Errorf("the simulator patches the toolchain's sources: %w", err)
			}
			files[path] = string(text)
		}
		if n := strings.Count(files[path], e.old); n != e.count {
			return nil, fmt.Errorf("the simulator's patch does not fit %s: %s has %q %d times instead of %d; update internal/test/simulation/patch",
				version, e.file, e.old, n, e.count)
		}
		files[path] = strings.ReplaceAll(files[path], e.old, e.new)
	}
	return files, nil
}

func fits(version string) bool {
	rest, ok := strings.CutPrefix(version, Fits)
	return ok && (rest == "" || rest[0] < '0' || rest[0] > '9')
}
