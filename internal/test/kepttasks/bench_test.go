package kepttasks

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

func BenchmarkHistory(b *testing.B) {
	a := start(b, harness.Layout{Members: 3})
	a.work()
	for _, kept := range []int{100_000, 1_000_000} {
		for a.orders < kept {
			refs := a.add(5000)
			a.await(refs[len(refs)-100:])
		}
		b.Run(fmt.Sprint(kept, "/first page"), func(b *testing.B) {
			for b.Loop() {
				page, err := a.TaskService().SearchTasks(b.Context(), &v1.SearchTasksRequest{PageSize: 25})
				require.NoError(b, err)
				require.Len(b, page.Tasks, 25)
			}
		})
		b.Run(fmt.Sprint(kept, "/by name"), func(b *testing.B) {
			for b.Loop() {
				found, err := a.TaskService().FindTasks(b.Context(), &v1.FindTasksRequest{Unique: fmt.Sprint("order-", 1+rand.IntN(kept))})
				require.NoError(b, err)
				require.Len(b, found.Tasks, 1)
			}
		})
		b.Run(fmt.Sprint(kept, "/all payloads"), func(b *testing.B) {
			for b.Loop() {
				require.Len(b, a.search(&v1.SearchTasksRequest{Text: "customer17@example.com"}, func() {}), 1)
			}
		})
	}
}
