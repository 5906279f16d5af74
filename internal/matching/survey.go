package matching

import (
	"context"
	"encoding/json"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/explain"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/forecast"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// A partition whose backlog is read lists up to surveyedWorkers workers, and one that is only counted countedWorkers.
const (
	surveyedWorkers = 2000
	countedWorkers  = 100
)

func (e *Engine) SurveyPartition(ctx context.Context, req *v1.SurveyPartitionRequest) (*v1.SurveyPartitionResponse, error) {
	id, err := background.Addressed(req)
	if err != nil {
		return nil, err
	}
	if !e.Owns(id) {
		return nil, background.ErrNotOwned
	}
	src := forecast.Source{Rows: int(min(max(req.GetRows(), 0), explain.SurveyRows))}
	if src.Rows > 0 {
		row, err := e.GetRow(ctx, id.Namespace, id.Queue)
		if err != nil {
			return nil, err
		}
		forecastLimits := explain.Limits(row)
		src.Limits = &forecastLimits
	}
	var survey *forecast.Survey
	read := func() (err error) {
		// The leases are asked for just before the view, so that both are of nearly the same moment.
		if err := e.surveyOwner(ctx, id, req.GetKind(), &src); err != nil {
			return err
		}
		survey, err = views.Rows(ctx, e.Router, e.BucketOf(id), router.CallMR, func(v *storage.View) (*forecast.Survey, error) {
			return surveyRows(v, id, req.GetTaskId(), src)
		})
		return e.StoreError(err)
	}
	if src.Rows == 0 {
		err = read()
	} else {
		err = e.WithPage(ctx, read)
	}
	if err != nil {
		return nil, err
	}
	if survey == nil {
		return nil, apierr.TaskNotFound(id.Queue, req.GetTaskId())
	}
	survey.Root = id.Number == 0
	encoded, err := json.Marshal(survey)
	return &v1.SurveyPartitionResponse{Survey: encoded}, err
}

// surveyOwner fills in what only the owner of a partition knows. A partition that is not in memory has no workers, and
// loading it would not bring back what it has measured.
func (e *Engine) surveyOwner(ctx context.Context, id routing.Partition, kind string, src *forecast.Source) error {
	src.Now = e.Now()
	r := e.Present(id)
	if r == nil {
		return nil
	}
	s := &partition.Survey{Kind: kind, Leases: src.Rows, Workers: surveyedWorkers}
	if src.Rows == 0 {
		s.Workers = countedWorkers
	}
	switch err := r.Call(ctx, s, false); err {
	case nil:
		src.Activity, src.Drift = s.Activity, s.Drift
	case background.ErrUnloaded:
	default:
		return err
	}
	return nil
}

// surveyRows reads a survey. It returns nil if it is to be about a task that the partition does not know.
func surveyRows(v rows.View, id routing.Partition, task string, src forecast.Source) (_ *forecast.Survey, err error) {
	src.View = v
	if src.Meta, err = views.Meta(v, id); err != nil {
		return nil, err
	}
	if src.Meta == nil {
		src.Meta = &rows.Meta{}
	}
	if task != "" {
		taskID, err := apierr.ParseUUID(task)
		if err != nil {
			return nil, err
		}
		// A task that was moved away may have come back to another partition.
		f, ok, err := rows.FindTask(v, src.Meta.UID, taskID)
		if err != nil || !ok || f.Gone {
			return nil, err
		}
		src.Task = &f
	}
	return forecast.Read(src)
}
