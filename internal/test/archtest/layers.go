package archtest

// Module is the import path that the rules speak about.
const Module = "github.com/switchyard-dev/switchyard"

// Switchyard is what the repository must look like. Paths are relative to the
// module; "." is the root package. The longest matching prefix decides.
var Switchyard = Rules{
	Module: Module,
	Layers: map[string]int{
		"api":               0,
		"internal/net/link": 0,
		// Stacks for new goroutines.
		"internal/base/stack": 0,
		// Texts without credentials.
		"internal/base/redact": 0,
		// Logs that clients cannot flood.
		"internal/base/logthrottle": 0,
		// Counts, durations and command lines for people.
		"internal/base/text": 0,
		// Text and values as people save and type them.
		"internal/base/input":    0,
		"internal/base/textfile": 1,
		// JSON for terminals.
		"internal/base/safejson": 0,
		// The JSON of the most frequent calls.
		"internal/gateway/taskjson": 1,
		// Certificates from files, and an authority for a start.
		"internal/base/certs": 0,
		// What the spans of clients and nodes share, and their way to a collector.
		"internal/base/spanattr":    0,
		"internal/base/traceexport": 0,
		// Feature levels, and the version of the program.
		"internal/base/feature": 0,
		"internal/base/version": 0,
		// The clock that tests advance, and the way to a server that has one.
		"internal/base/testclock":  0,
		"internal/node/serverhook": 5,
		// The part of the store's vocabulary that has no dependencies.
		"internal/shard/keyspace": 0,

		"internal/shard": 1,
		"balance":        1,
		"retry":          1,
		// The waiting that package retry leaves to its callers.
		"retry/pace": 1,

		// What puts the pure packages into gRPC, net/http and Prometheus.
		"balance/grpcbalance": 2,
		"balance/statuspage":  2,
		"retry/grpcretry":     2,
		"httpclient":          2,
		"clientmetrics":       2,

		"internal/shard/engine":     2,
		"internal/shard/membership": 2,

		"internal/shard/router":  3,
		"internal/shard/storage": 3,
		// The way of transfers goes through a router, which stands beside the storage.
		"internal/shard/storage/transferrpc": 3,
		"internal/shard/rebalancer":          3,

		// Lets server hand its store to package store without an exported way.
		"internal/spaces/storehook": 4,
		// Which errors are the same; and the findings of diagnosis, with their sentences.
		"internal/diagnose/finding":    1,
		"internal/diagnose/errorgroup": 1,

		// Connections of clients: TLS, limits, and which protocol each speaks.
		"internal/net/port": 2,
		// HTTP/1.1 for busy connections.
		"internal/net/plainhttp": 3,
		// The memory that clients can make a node use.
		"internal/net/budget": 1,

		// Who may do what; and where the keys are kept.
		"internal/access":        1,
		"internal/access/keys":   4,
		"internal/access/tokens": 2,
		"internal/access/audit":  2,

		// How nodes share the quotas of a namespace; and where these are kept and enforced.
		"internal/access/quota":        1,
		"internal/frontend/namespaces": 5,

		// The formats of the first release; and the way from one feature level to the next.
		"internal/cluster/legacy":  5,
		"internal/cluster/upgrade": 5,

		// Backups: how they are kept, and how a cluster makes and takes one.
		"internal/cluster/backup":         5,
		"internal/cluster/backup/archive": 2,
		"internal/shard/record":           0,
		// What `switchyard doctor` makes of the facts of a cluster.
		"internal/cluster/doctor": 1,

		"internal/frontend/method": 5,
		"internal/frontend":        5,
		"internal/cluster/admin":   5,
		"internal/gateway/keda":    5,

		// The web console; how it writes values; who is signed in; and a node for its tests.
		"internal/console":             5,
		"internal/console/show":        1,
		"internal/console/session":     0,
		"internal/console/consoletest": 7,
		// Searches as people type them, and tasks as they read them.
		"internal/console/taskquery": 1,
		"internal/console/taskview":  2,

		// A frontend in a producer's or worker's own process.
		"direct": 6,

		// A node: its configuration and life cycle, its public protocols, and its parts.
		"server":           6,
		"internal/gateway": 6,
		"internal/node":    6,
		// Data of a program's own in the store: its functions, which the server takes in, and its client.
		"store": 6,
		// Typed spaces: the API, its calls, the rows and indexes of a bucket, and their encoding.
		"store/space":                 6,
		"internal/spaces/crud":        6,
		"internal/spaces/table":       4,
		"internal/spaces/table/tuple": 0,
		// A node in memory, for the tests of users.
		"store/storetest": 6,
		"switchyardtest":  6,
		// The SDK stands high so that no server package can import it. What it
		// may import itself is limited by Client below.
		".": 6,
		// OpenTelemetry for the SDK, which does not link it by itself.
		"tracing": 6,

		"cmd":      7,
		"examples": 7,

		// Test support: as low as possible, so that many tests can import it and it can
		// import little of the server.
		"internal/test/archtest": 0,
		"internal/test/history":  0,
		"internal/test/grpctest": 0,
		"internal/test/await":    0,
		"internal/test/otlptest": 0,
		"internal/test/ports":    0,
		// What the releases offered to programs, which must stay.
		"internal/test/baseline": 0,
		"internal/test/releases": 0,
		// PostgreSQL, its standbys and PgBouncer.
		"internal/test/pgtest": 1,
		// Clients that try to exhaust a node.
		"internal/test/hostile": 1,
		// Clients whose requests are recorded, for tests that judge histories.
		"internal/test/recorded": 1,
		"internal/test/fires":    1,
		// Whole replica sets in one process, for tests and measurements.
		"internal/test/localsets": 3,
		// Only tests of the whole store, with faults in its network and disks.
		"internal/test/chaos": 4,
		// Random programs over the whole of a queue, from the frontend down.
		"internal/test/model": 6,
		// What drives the built program from outside: tests, and a program for whole clusters.
		"internal/test/crashtest": 7,
		"internal/test/faults":    7,
		"internal/test/upgrade":   7,

		"internal/test/conformance": 7,
		"internal/test/oldclients":  7,
		"internal/test/proxies":     7,
		"internal/test/sdk":         7,
		"internal/test/hotpath":     7,
		// What is shipped: packages and the image, the Helm chart, and the commands of docs/deploy.md.
		"internal/test/packages":   7,
		"internal/test/kubernetes": 7,
		"internal/test/deploy":     7,

		// The client stack in virtual time, for tests, docs and `switchyard simulate`.
		"internal/measure/simulate":        2,
		"internal/measure/simulate/page":   0,
		"internal/measure/simulate/events": 0,
		// Queues of a large cluster in virtual time, with the code that decides.
		"internal/measure/simulate/queue": 5,
		// Measurements of the store: its speed, moves of buckets, rebalancing.
		"internal/measure/storebench": 5,
		// `make bench-backup`.
		"internal/measure/backupbench": 7,
		"internal/measure/resultbench": 7,
		// `make cost`, and its load.
		"internal/measure/cost": 7,
		// Load generation for `switchyard bench`, on top of the SDK.
		"internal/measure/loadgen": 6,
	},
	// Neighbours on one layer that may see each other: from → to.
	Sideways: map[string][]string{
		"internal/net/link":                  {"internal/base/stack", "internal/test/await", "internal/test/ports"}, // the last two in tests only
		"api":                                {"api", "internal/base/redact"},
		"internal/shard":                     {"internal/shard"},
		"internal/shard/engine":              {"internal/shard/engine"},
		"internal/shard/router":              {"internal/shard/storage"},
		"internal/shard/storage":             {"internal/shard/storage"},
		"internal/shard/storage/transferrpc": {"internal/shard/router", "internal/shard/storage"},
		// internal/test/localsets is for its tests.
		"internal/shard/rebalancer":    {"internal/shard/rebalancer", "internal/shard/router", "internal/shard/storage", "internal/test/localsets"},
		"internal/test/localsets":      {"internal/shard/router", "internal/shard/storage", "internal/shard/storage/transferrpc"},
		"internal/shard/membership":    {"internal/shard/membership", "internal/net/port"},
		"internal/node/serverhook":     {"internal/frontend"},
		"switchyardtest":               {".", "server"},
		"internal/frontend":            {"internal/frontend/method"},
		"internal/console":             {"internal/frontend/method"},
		"internal/cluster/backup":      {"internal/cluster/admin", "internal/frontend"},
		"internal/cluster/upgrade":     {"internal/cluster/legacy"},
		"internal/frontend/namespaces": {"internal/frontend"},
		"internal/test/grpctest":       {"internal/base/certs", "internal/test/ports"},
		"internal/measure/loadgen":     {"."},
		"tracing":                      {"."},
		"server":                       {"store", "internal/gateway", "internal/node"},
		"internal/node":                {"store", "internal/spaces/crud", "internal/gateway"},
		"internal/spaces/crud":         {"store"},
		"store/space":                  {"store", "internal/spaces/crud"},
		"store/storetest":              {"store", "server"},
		"retry/grpcretry":              {"balance/grpcbalance"},
		"clientmetrics":                {"httpclient", "retry/grpcretry"}, // only its tests
		"retry/pace":                   {"balance", "retry"},              // budgets and balancers share a clock
		"cmd":                          {"cmd"},
	},
	Pure: []string{
		"balance", "internal/access", "internal/shard/record", "internal/cluster/doctor", "internal/diagnose/errorgroup", "internal/diagnose/finding", "internal/diagnose/forecast",
		"internal/diagnose/lag", "internal/base/feature", "internal/matching/allowance", "internal/matching/bound",
		"internal/matching/bulk", "internal/matching/delivery", "internal/matching/depend", "internal/matching/keygate",
		"internal/matching/keyhome", "internal/matching/meter", "internal/matching/partition", "internal/matching/routing",
		"internal/matching/rows", "internal/matching/scaling", "internal/matching/search", "internal/matching/slots",
		"internal/matching/unique", "internal/shard/membership/ring", "internal/access/quota", "internal/shard", "internal/shard/keyspace",
		"internal/base/input", "internal/base/text", "retry",
	},
	Impure: []string{
		"os", "io/fs", "net", "syscall", "math/rand", "crypto/rand", "log", "database/sql",
		"golang.org/x/sys", "google.golang.org/grpc", "google.golang.org/protobuf",
	},
	Client:        ".",
	ClientImports: []string{"api", "internal/base/certs", "internal/net/link", "internal/base/stack", "internal/base/redact", "balance", "retry", "clientmetrics"},
	MaxFiles:      30,
	Large: map[string]string{
		".":                                "the SDK is one import",
		"api/switchyard/v1":                "generated",
		"internal/matching/partition":      "the features of the state machine share a batch",
		"internal/test/faults":             "a file for each group of scenarios",
		"internal/shard/storage":           "see its doc.go",
		"internal/shard/engine/raftengine": "see its doc.go",
	},
}.withTiers(4, queueTiers)

// queueTiers orders the packages of the queues: each may import those of the tiers before its own. Background jobs come
// before the runner and the table of partitions, so they cannot import them.
var queueTiers = [][]string{
	in("matching", "routing", "allowance", "slots", "keyhome", "bound", "delivery", "scaling", "schedules/cron"),
	in("matching", "rows"),
	in("matching", "depend", "keygate", "unique", "search", "schedules", "meter", "repair", "alarm"),
	in("matching", "bulk"),
	in("matching", "partition"),
	in("matching", "partition/partitiontest", "convert"),
	in("matching", "queues"),
	append(in("matching", "fence"), in("diagnose", "depth", "forecast", "lag")...),
	in("diagnose", "activity", "trend"),
	append(in("matching", "job"), in("diagnose", "explain")...),
	in("matching", "outbox", "trim", "scaler", "calls"),
	in("matching", "dependents"),
	in("matching", "operation", "forget"),
	in("matching", "runner"),
	in("matching", "owner"),
	in("matching", "homes", "limits"),
	{"internal/matching"},
	in("matching", "peers"),
}

func in(dir string, packages ...string) []string {
	for i, p := range packages {
		packages[i] = "internal/" + dir + "/" + p
	}
	return packages
}
