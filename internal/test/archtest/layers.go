package archtest

// Module is the import path that the rules speak about.
const Module = "github.com/switchyard-dev/switchyard"

// sdkDir has no Go, and no walk may enter it: make test installs packages there while these tests run.
const sdkDir = "sdk"

// Switchyard is what the repository must look like.
var Switchyard = Rules{
	Module: Module,
	Groups: Order{Layers: []string{
		"cmd examples",
		"switchyardtest store/storetest internal/console/consoletest tracing",
		"steps outbox values",
		// The SDK stands high so that no server package can import it. ClientImports limits what it imports itself.
		". direct server",
		"internal/node",
		"internal/gateway",
		"internal/console",
		"internal/cluster",
		"internal/frontend",
		"internal/matching",
		"internal/diagnose",
		"internal/access",
		"internal/spaces+store",
		"internal/shard",
		"internal/client",
		"internal/net",
		"clientmetrics",
		"httpclient",
		"balance+retry",
		"api",
		"internal/base",
	}},
	Within:  []Order{queues, store},
	Support: map[string][]string{"internal/test": nil, "internal/measure": {"cmd"}},
	Pure: []string{
		"balance", "retry", "internal/access", "internal/access/quota", "internal/base/envelope", "internal/base/feature", "internal/base/input",
		"internal/base/text", "internal/cluster/doctor", "internal/diagnose/errorgroup", "internal/diagnose/finding",
		"internal/matching/forecast", "internal/diagnose/lag", "internal/matching/allowance", "internal/matching/bound",
		"internal/matching/bulk", "internal/matching/delivery", "internal/matching/depend", "internal/matching/handling", "internal/matching/keygate",
		"internal/matching/keyhome", "internal/matching/kindstats", "internal/matching/meter", "internal/matching/partition", "internal/matching/routing",
		"internal/matching/rows", "internal/matching/scaling", "internal/matching/search", "internal/matching/slots",
		"internal/matching/unique", "internal/shard", "internal/shard/engine/election", "internal/shard/keyspace", "internal/shard/membership/ring",
		"internal/shard/membership/reach", "internal/shard/rebalancer/spread", "internal/shard/record",
	},
	Impure: []string{
		"os", "io/fs", "net", "syscall", "math/rand", "crypto/rand", "log", "database/sql",
		"golang.org/x/sys", "google.golang.org/grpc", "google.golang.org/protobuf",
	},
	Client: ".",
	ClientImports: []string{
		"api", "balance", "retry", "clientmetrics", "internal/client", "internal/net/link",
		"internal/base/certs", "internal/base/stack", "internal/base/redact", "internal/base/outboxid", "internal/base/envelope",
	},
}

// Background jobs lie below the runner and the table of partitions, so they cannot import them.
var queues = Order{In: "internal", Layers: []string{
	"matching/peers",
	"matching",
	"matching/homes matching/limits",
	"matching/owner",
	"matching/runner",
	"matching/operation matching/forget",
	"matching/dependents matching/withdrawal",
	"matching/runs matching/outbox matching/trim matching/scaler matching/calls matching/repair",
	"matching/job matching/explain",
	"matching/activity matching/trend",
	"matching/fence matching/depth matching/forecast",
	"matching/queues matching/journal",
	"matching/queuerow matching/views",
	"matching/partition/partitiontest matching/convert",
	"matching/partition",
	"matching/bulk matching/apierr",
	"matching/depend matching/handling matching/keygate matching/unique matching/search matching/kindstats matching/schedules matching/meter matching/alarm",
	"matching/rows",
	"matching/routing matching/placement matching/allowance matching/slots matching/keyhome matching/bound matching/delivery matching/scaling matching/schedules/cron",
	"diagnose/lag",
	"diagnose/finding diagnose/errorgroup",
}}

var store = Order{In: "internal", Layers: []string{
	"shard/rebalancer shard/storage/transferrpc",
	"shard/router",
	"shard/storage",
	"shard/engine shard/membership",
	"shard",
	"shard/keyspace shard/record",
}}
