package doctor

// Problem names a kind of finding that alerts are sent for. Findings without one are standing advice. The values are part of
// the API and never change.
type Problem string

// The problems; see docs/alerts.md.
const (
	NodeUnreachable     Problem = "node_unreachable"
	NodeNotReady        Problem = "node_not_ready"
	NodeRestarting      Problem = "node_restarting"
	BrokenLink          Problem = "broken_link"
	NoMaster            Problem = "no_master"
	StoreTrouble        Problem = "store"
	FrequentElections   Problem = "frequent_elections"
	SlowSyncs           Problem = "slow_syncs"
	DiskStalled         Problem = "disk_stalled"
	DiskLow             Problem = "disk_low"
	DiskFull            Problem = "disk_full"
	HistoryEvicted      Problem = "history_evicted"
	RestoreUnfinished   Problem = "restore_unfinished"
	ClockWrong          Problem = "clock_wrong"
	FilesHigh           Problem = "files_high"
	MemoryHigh          Problem = "memory_high"
	CertificateExpiring Problem = "certificate_expiring"
	CertificateExpired  Problem = "certificate_expired"
	CredentialExpiring  Problem = "credential_expiring"
	CredentialExpired   Problem = "credential_expired"
	BackupOld           Problem = "backup_old"
	NoBackup            Problem = "no_backup"
)

func (f *Finding) is(p Problem) *Finding {
	f.Problem = p
	return f
}

func (f *Finding) in(replicaSet string) *Finding {
	f.ReplicaSet = replicaSet
	return f
}

func (f *Finding) about(subject string) *Finding {
	f.Subject = subject
	return f
}

func (f *Finding) secondaryIf(secondary bool) { f.Secondary = secondary }
