package raftrpc

import "github.com/switchyard-dev/switchyard/internal/shard/engine/election"

func (n *node) MissesMembers() bool { return false }

func (n *node) Reports(bool) []election.Report { return nil }
