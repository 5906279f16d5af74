//go:build linux

package main

import "github.com/switchyard-dev/switchyard/internal/base/feature"

// An exercise uses a feature during the rolling upgrade. Each entry of feature.All needs at least one.
type exercise struct {
	// begin stores something with the feature. It returns a check of the outcome, which runs after the nodes have changed their
	// version. Below the feature's level, one of its calls must fail with FEATURE_NOT_ENABLED.
	begin func(*exerciser) (check func())
	// tooEarly runs instead of begin below the feature's level, if the server does not refuse begin there.
	tooEarly func(*exerciser)
	// omitted says which part of the feature a running cluster cannot use, and why. If that is all of it, begin is nil.
	omitted string
}

// exercises has them by the name of their feature.
var exercises = map[string][]exercise{
	"calls":         {{begin: (*exerciser).calls}},
	"fairness":      {{begin: (*exerciser).fairness}},
	"priorities":    {{begin: (*exerciser).priorities}},
	"sticky_queues": {{begin: (*exerciser).stickyQueues}},

	"dead_letter_queues": {{begin: (*exerciser).deadLetters}},
	"dependencies":       {{begin: (*exerciser).dependencies}},
	"error_groups":       {{begin: (*exerciser).errorGroups}},
	"explain":            {{begin: (*exerciser).explain}},
	"keys":               {{begin: (*exerciser).keys}},
	"list_tasks":         {{begin: (*exerciser).listTasks}},
	"operations":         {{begin: (*exerciser).operations}},
	"quotas":             {{begin: (*exerciser).quotas}},
	"schedules":          {{begin: (*exerciser).schedules}},
	"unique_tasks":       {{begin: (*exerciser).uniqueTasks}},

	"extensible_rows":         {{begin: (*exerciser).timeouts}}, // A task's timeout is stored as an extension of its row.
	feature.DeathCauses:       {{begin: (*exerciser).deathCauses}},
	feature.Superseding:       {{begin: (*exerciser).superseding}},
	feature.CronSpellings:     {{begin: (*exerciser).cronSpellings}},
	feature.NarrowErrorGroups: {{begin: (*exerciser).narrowErrorGroups}},
	"skip_reasons":            {{begin: (*exerciser).skipReasons}},
	"keep_dead_letters":       {{begin: (*exerciser).keepDeadLetters}},
	feature.Results:           {{begin: (*exerciser).results}},
	feature.KeepCompleted:     {{begin: (*exerciser).keepCompleted}},
	feature.Progress:          {{begin: (*exerciser).checkpoints}},
	feature.WatchLeases:       {{begin: (*exerciser).watchLeases}},
	feature.Timeouts:          {{begin: (*exerciser).timeouts}},
	feature.ErrorParts:        {{begin: (*exerciser).errorParts}},
	feature.OnlyKinds:         {{begin: (*exerciser).onlyKinds}},
	feature.ScheduleOwners:    {{begin: (*exerciser).scheduleOwners}},
	feature.JSONBytes:         {{begin: (*exerciser).jsonBytes}},
	feature.Restores: {{
		begin:   (*exerciser).backupRecord,
		omitted: "a full restore needs an empty store; internal/test/upgrade restores the backup of each release",
	}},

	feature.CompleteAndPoll: {{begin: (*exerciser).completeAndPoll}},
	feature.FailureHandlers: {{begin: (*exerciser).failureHandlers}},
	feature.Suspects:        {{begin: (*exerciser).suspects, tooEarly: (*exerciser).nobodyIsSuspected}},
	feature.Holds:           {{begin: (*exerciser).queueHold}, {begin: (*exerciser).fairnessKeyHold}},
	feature.RateBurst:       {{begin: (*exerciser).rateBurst}},
	feature.RestoreOptions: {{
		begin:    (*exerciser).restoreQueue,
		tooEarly: (*exerciser).restoreQueueIsRefused,
		omitted:  "--frozen needs an empty store, and --salvage a damaged backup",
	}},
	feature.Steps: {
		{begin: (*exerciser).steps},
		{begin: (*exerciser).sleeps},
		{begin: (*exerciser).signals},
		{begin: (*exerciser).children},
		{begin: (*exerciser).logs},
	},

	feature.ItemErrors:       {{omitted: "it changes only the answer to a batch, while some of its partitions are down"}},
	feature.ParallelWaits:    {{begin: (*exerciser).parallelWaits}},
	feature.RelayedTasks:     {{begin: (*exerciser).relayedTasks}},
	feature.RemoteHandlers:   {{omitted: "older nodes ignore its fields, and it stores nothing new"}},
	feature.HiddenTaskRows:   {{omitted: "it needs nodes with a user's functions; the tests of package storage raise the level"}},
	feature.DecimalSpellings: {{omitted: "it needs nodes with a user's functions; the tests of package store try both levels"}},
	feature.Messages:         {{begin: (*exerciser).messages}},
	feature.StepOperations:   {{begin: (*exerciser).stepOperations}},
	feature.History:          {{begin: (*exerciser).history}},
	feature.PollIDs:          {{begin: (*exerciser).abandonPoll, tooEarly: (*exerciser).abandonIsRefused}},
	feature.HandledFailures:  {{begin: (*exerciser).handledFailures}, {begin: (*exerciser).onCancel}},
	feature.ResumedSnapshots: {{omitted: "no call asks for it; the tests of the Raft engine interrupt copies"}},

	feature.UnreadablePayloads: {{begin: (*exerciser).unreadablePayloads, tooEarly: (*exerciser).unreadablePayloadsAreNotCounted}},
	feature.FullSearch:         {{begin: (*exerciser).fullSearch}},
	feature.ReportedHolds:      {{omitted: "no call asks for it; the tests of package trend judge reports with and without holds"}},
	feature.BrokenLinks:        {{omitted: "no call asks for it; the tests of package node break links at both levels"}},
	feature.FailedSteps:        {{omitted: "nothing is refused without it; the tests of package frontend send the name at both levels"}},
	feature.StagedRestores:     {{omitted: "a restore needs an empty store; the tests of package backup restore at both levels"}},
	feature.WaitAddresses:      {{begin: (*exerciser).waitAddresses}},
	feature.FinishSteps:        {{begin: (*exerciser).finishSteps}},
	feature.RenamedSteps:       {{begin: (*exerciser).renamedSteps}},
	feature.RunWarnings:        {{begin: (*exerciser).runWarnings}},
	feature.LargeGathers:       {{begin: (*exerciser).largeGathers}},
	feature.Streams:            {{begin: (*exerciser).streams}},
	feature.EncodedErrors:      {{omitted: "no call is refused without it; the rows are those of error_parts, with longer details"}},
	feature.CancelUnique:       {{begin: (*exerciser).cancelUnique}},
	feature.QueueFiles:         {{begin: (*exerciser).queueFiles}},
	feature.SeparateBodies:     {{begin: (*exerciser).separateBodies, tooEarly: (*exerciser).largeBodiesStayInPlace}},
	feature.HistoryReach:       {{omitted: "no call asks for it; the tests of package history trim a queue and reload it"}},
	feature.PurgingOperations:  {{begin: (*exerciser).purgingOperations}},
	feature.Limits:             {{begin: (*exerciser).limits}},
	feature.Erasure:            {{begin: (*exerciser).erasure}},
	feature.HeartbeatStreams:   {{omitted: "no call asks for it; every master uses it once the upgrade is finished"}},
	feature.DeferredTimeouts:   {{omitted: "nothing is refused without it; the tests of package frontend send the field at both levels"}},
	feature.BucketCalls:        {{omitted: "it needs nodes with a user's functions; the tests of package space try both levels"}},
	feature.AbandonedPolls:     {{omitted: "no call asks for it; the tests of package matching change the owner at both levels"}},
}
