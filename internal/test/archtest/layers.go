package archtest

import (
	"path"
	"slices"
	"strings"
)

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
	Within:  []Order{matching, diagnose, store},
	Support: map[string][]string{"internal/test": nil, "internal/measure": {"cmd"}},
	Pure: slices.Concat(
		[]string{"balance", "retry"},
		below("internal", `access access/quota base/envelope base/feature base/input base/text cluster/doctor
			diagnose/errorgroup diagnose/finding diagnose/lag`),
		below("internal/matching", `partition partition/heaps partition/lookups partition/pollers partition/readahead partition/ready
			partition/timers partition/turn rows routing routing/keyhome observe/forecast observe/meter`),
		below("internal/matching/feature", `autoscale/scaling bulk/bulkrules dependencies/dependrules failurehandlers/handlerrules
			history/kindstats keys/keygate limits/allowance limits/slots messaging/delivery queuelength/lengthrules search unique
			unique/claims limits/asks limits/permits`),
		below("internal/shard", ". engine/election keyspace membership/reach membership/ring rebalancer/spread record"),
	),
	Impure: []string{
		"os", "io/fs", "net", "syscall", "math/rand", "crypto/rand", "log", "database/sql",
		"golang.org/x/sys", "google.golang.org/grpc", "google.golang.org/protobuf",
	},
	Client: ".",
	ClientImports: []string{
		"api", "balance", "retry", "clientmetrics", "internal/client", "internal/net/link",
		"internal/base/advice", "internal/base/certs", "internal/base/stack", "internal/base/redact", "internal/base/outboxid", "internal/base/envelope",
	},
}

// below returns the paths of some directories in another.
func below(parent, dirs string) (paths []string) {
	for dir := range strings.FieldsSeq(dirs) {
		paths = append(paths, path.Join(parent, dir))
	}
	return paths
}

// Background jobs lie below the runner and the table of partitions, so they cannot import them. The rules of a feature lie
// below the state machine, and its I/O above.
var matching = Order{In: "internal/matching", Layers: []string{
	"matchingtest",
	"routing/peers",
	".",
	"routing/homes feature/limits",
	"partition/owner",
	"partition/runner",
	"feature/bulk feature/history",
	"feature/dependencies feature/failurehandlers",
	"feature/steps feature/messaging feature/queuelength feature/autoscale feature/calls rows/repair",
	"partition/background observe/explain",
	"observe/activity observe/trend",
	"rows/fence observe/depth observe/forecast",
	"routing/fanout feature/steps/journal",
	"rows/erasurerow rows/limitrow",
	"rows/guarded",
	"rows/queuerow rows/views",
	"partition/partitiontest protocol/convert",
	"partition",
	"feature/limits/permits",
	"partition/ready",
	"feature/bulk/bulkrules protocol/apierr partition/lookups partition/readahead partition/timers feature/unique/claims",
	`feature/dependencies/dependrules feature/failurehandlers/handlerrules feature/history/kindstats feature/keys/keygate
		feature/schedules feature/search feature/unique observe/meter partition/wakeup`,
	"feature/warnings",
	"rows",
	`routing routing/keyhome routing/placement feature/autoscale/scaling feature/limits/allowance feature/limits/slots
		feature/messaging/delivery feature/queuelength/lengthrules feature/schedules/cron partition/heaps partition/pollers
		partition/turn feature/limits/asks`,
}}

var diagnose = Order{In: "internal/diagnose", Layers: []string{"lag", "finding errorgroup"}}

var store = Order{In: "internal", Layers: []string{
	"shard/rebalancer shard/storage/transferrpc",
	"shard/router",
	"shard/storage",
	"shard/engine shard/membership",
	"shard",
	"shard/keyspace shard/record",
}}
