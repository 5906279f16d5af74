package switchyard

import (
	"sync/atomic"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// refusing returns a server that refuses the first tasks that it gets.
func refusing(t *testing.T, errs ...error) *fakeServer {
	var n atomic.Int64
	return startFake(t, func(f *fakeServer) {
		f.item = func(string) *v1.ItemError {
			if i := int(n.Add(1)) - 1; i < len(errs) {
				return reason.Item(errs[i])
			}
			return nil
		}
	})
}

func TestAddMany_retriesKeepTheOrderOfAKey(t *testing.T) {
	f := refusing(t, ErrOverloaded, ErrOverloaded)
	ids := addTasks(t, dialFake(t, f, WithAddBatching(AddBatching{MaxTasks: 2})), 20, func(task *Task) { task.Key = "ann" })
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, task := range f.queues["q"].order {
		require.Equal(t, ids[i], task.spec.Id)
	}
}

func TestAddMany_noTaskOvertakesARefusedOneOfItsKey(t *testing.T) {
	client := dialFake(t, refusing(t, ErrQuotaExceeded), WithAddBatching(AddBatching{MaxTasks: 1}))
	results, _ := client.AddMany(t.Context(), "q", []Task{{Kind: "k", Key: "ann"}, {Kind: "k", Key: "bob"}, {Kind: "k", Key: "ann"}})
	require.NoError(t, results[1].Err)
	require.Equal(t, TaskRef{ID: results[1].ID, Queue: "q", Key: "bob"}, results[1].Ref())
	require.ErrorIs(t, results[2].Err, ErrQuotaExceeded)
}

func TestAddMany_aTaskIsRetriedWithItsDependency(t *testing.T) {
	client, id := dialFake(t, refusing(t, ErrOverloaded, ErrTaskNotFound)), NewID()
	_, err := client.AddMany(t.Context(), "q", []Task{{Kind: "k", ID: id}, {Kind: "k", After: []TaskRef{{ID: id}}}})
	require.NoError(t, err)
}

func TestFillIDs_keepsThoseThatAreThere(t *testing.T) {
	results := make([]AddResult, 4)
	fillIDs([]Task{{}, {ID: "mine"}, {}, {}}, results)
	if results[1].ID != "mine" {
		t.Errorf("given id became %q", results[1].ID)
	}
	if !(results[0].ID < results[2].ID && results[2].ID < results[3].ID) {
		t.Errorf("made ids are not in order: %v", results)
	}
	for _, i := range []int{0, 2, 3} {
		if _, err := uuid.Parse(results[i].ID); err != nil {
			t.Error(err)
		}
	}
}

func TestAddMany_keepsTheResultsOfThePartitionsThatAreUp(t *testing.T) {
	down := reason.New(reason.Code(reason.NoMajority), reason.NoMajority, nil, "down")
	for name, c := range map[string]struct {
		answers []error
		want    string // of the first task; "" stands for an unknown outcome
	}{
		"refused":                {[]error{down}, reason.NoMajority},
		"perhaps added at first": {[]error{reason.Uncertain(down), nil, down}, ""},
	} {
		client := dialFake(t, refusing(t, c.answers...))
		client.rpc.FailOnOutage = true
		results, err := client.AddMany(t.Context(), "q", []Task{{Kind: "down"}, {Kind: "up"}})
		require.Error(t, err, name)
		require.Empty(t, results[0].ID, name)
		require.Equal(t, c.want, reason.Of(results[0].Err), name)
		require.NotEmpty(t, results[1].ID, name)
	}
}
