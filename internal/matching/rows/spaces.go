package rows

import "github.com/switchyard-dev/switchyard/internal/shard/keyspace"

// Spaces of the store that belong to this package; doc.go has their keys and values. The numbers are on disk.
const (
	SpaceQueues    keyspace.Space = 0x10
	SpaceMeta      keyspace.Space = 0x11
	SpaceBacklog   keyspace.Space = 0x12
	SpaceDeferred  keyspace.Space = 0x13
	SpaceTimers    keyspace.Space = 0x14
	SpaceWhen      keyspace.Space = 0x15
	SpaceLeases    keyspace.Space = 0x16
	SpaceIDs       keyspace.Space = 0x17
	SpaceDead      keyspace.Space = 0x18
	SpaceEnded     keyspace.Space = 0x19
	SpacePasses    keyspace.Space = 0x1a
	SpaceClock     keyspace.Space = 0x1b
	SpaceExpiry    keyspace.Space = 0x1c
	SpaceLate      keyspace.Space = 0x3d
	SpaceHeld      keyspace.Space = 0x1d
	SpaceKeys      keyspace.Space = 0x1e
	SpaceClaims    keyspace.Space = 0x36
	SpaceLapses    keyspace.Space = 0x37
	SpaceLines     keyspace.Space = 0x30
	SpaceOutbox    keyspace.Space = 0x33
	SpaceReceipts  keyspace.Space = 0x34
	SpaceAlarms    keyspace.Space = 0x35
	SpaceSchedules keyspace.Space = 0x3b
	SpaceFires     keyspace.Space = 0x3c
	SpaceWaits     keyspace.Space = 0x38
	SpaceWatches   keyspace.Space = 0x39
	SpaceOutcomes  keyspace.Space = 0x3a
	SpaceAttempts  keyspace.Space = 0x3e

	SpaceOperations keyspace.Space = 0x32
)

// spaces are those whose keys start with a partition's uid, each with the function that checks its rows. Deleting a
// partition deletes its range in each of them, so the rows of a space that is missing here would outlive it.
//
// A Check goes through them in this order, and nodes name their place in it by its index. The timer index comes first,
// because a body finds its row there only through an intact row in when. The other states follow the bodies, which by then
// have claimed the rows that belong to them.
var spaces = []struct {
	name  string
	space keyspace.Space
	check func(c *checker, key, value []byte)
}{
	{"timers", SpaceTimers, (*checker).timer},
	{"waits", SpaceWaits, (*checker).wait},
	{"backlog", SpaceBacklog, (*checker).body},
	{"deferred", SpaceDeferred, (*checker).body},
	{"leases", SpaceLeases, (*checker).state},
	{"when", SpaceWhen, (*checker).state},
	{"dead", SpaceDead, (*checker).state},
	{"held", SpaceHeld, (*checker).state},
	{"late", SpaceLate, (*checker).late},
	{"attempts", SpaceAttempts, (*checker).attempt},
	{"ids", SpaceIDs, (*checker).id},
	{"claims", SpaceClaims, (*checker).claim},
	{"lapses", SpaceLapses, (*checker).lapse},
	{"outcomes", SpaceOutcomes, (*checker).outcome},
	{"watches", SpaceWatches, (*checker).watch},
	{"lines", SpaceLines, (*checker).line},
	{"keys", SpaceKeys, (*checker).key},
	{"ended", SpaceEnded, (*checker).bookkeeping},
	{"passes", SpacePasses, (*checker).bookkeeping},
	{"schedules", SpaceSchedules, (*checker).scheduleSpec},
	{"fires", SpaceFires, (*checker).scheduleState},
	{"clock", SpaceClock, (*checker).bookkeeping},
	{"expiry", SpaceExpiry, (*checker).bookkeeping},
	{"outbox", SpaceOutbox, (*checker).outbox},
	{"receipts", SpaceReceipts, (*checker).receipt},
	{"operations", SpaceOperations, (*checker).operation},
	{"alarms", SpaceAlarms, (*checker).alarm},
}

// PartitionSpaces are the numbers of those spaces.
var PartitionSpaces = func() (all []keyspace.Space) {
	for _, s := range spaces {
		all = append(all, s.space)
	}
	return all
}()
