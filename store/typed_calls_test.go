package store_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/store"
	"github.com/switchyard-dev/switchyard/store/space"
)

// hallsOf returns two halls in the bucket of hall 1, and one elsewhere.
func hallsOf(t *testing.T, client *store.Client) (bucket store.Bucket, neighbour, stranger int) {
	bucketOf := func(hall int) store.Bucket {
		hash, err := store.Key(hall).Hash()
		require.NoError(t, err)
		return store.Bucket(hash%uint32(client.BucketCount()) + 1)
	}
	for hall := 2; neighbour == 0 || stranger == 0; hall++ {
		if bucketOf(hall) == bucketOf(1) {
			neighbour = hall
		} else {
			stranger = hall
		}
	}
	return bucketOf(1), neighbour, stranger
}

func TestTypedFunction_calledByBucketUsesTheRowsOfThatBucketAlone(t *testing.T) {
	p := release[seat](1)
	c := newCluster(t)
	c.register = p.Register
	c.add("one")
	c.bootstrap(1)
	client, ctx := c.dial(store.Options{}), testContext(t)
	require.NoError(t, p.Migrate(ctx, client))
	bucket, neighbour, stranger := hallsOf(t, client)

	_, err := p.put.Call(ctx, client, store.BucketKey(bucket), []seat{{1, 1, 10}, {neighbour, 1, 20}})
	require.NoError(t, err)
	got, err := p.seats.Get(ctx, client, neighbour, 1)
	require.NoError(t, err)
	require.Equal(t, 20, got.Guest)

	_, err = p.put.Call(ctx, client, store.BucketKey(bucket), []seat{{1, 2, 30}, {stranger, 1, 40}})
	require.ErrorIs(t, err, space.ErrInvalid)
	require.ErrorContains(t, err, "belongs in bucket")
	_, err = p.seats.Get(ctx, client, 1, 2)
	require.ErrorIs(t, err, space.ErrNotFound)
	_, err = p.put.Call(ctx, client, store.Key(1), []seat{{neighbour, 2, 50}})
	require.ErrorIs(t, err, space.ErrInvalid)
}

func TestTypedFunction_isListedAndCalledByNameWithJSON(t *testing.T) {
	p := release[seat](2)
	for version := range 2 {
		space.NewRead(p.Schema, "count", version+1, func(tx *space.Tx, _ struct{}) (int, error) {
			page, err := p.seats.In(tx).Select(space.Query{})
			return len(page.Rows), err
		})
	}
	c := newCluster(t)
	c.register = p.Register
	c.add("one")
	c.bootstrap(1)
	client := c.dial(store.Options{})
	require.NoError(t, p.Migrate(testContext(t), client))
	bucket, _, _ := hallsOf(t, client)
	hall := &v1.ShardingKey{Parts: []*v1.ShardingKey_Part{{Value: &v1.ShardingKey_Part_Number{Number: 1}}}}
	const rw, ro = v1.CallMode_CALL_MODE_RW, v1.CallMode_CALL_MODE_RO

	c.operate("the calls are made", func(ctx context.Context, o v1.ClusterServiceClient) error {
		listed, err := o.ListFunctions(ctx, &v1.ListFunctionsRequest{})
		require.NoError(t, err)
		require.Equal(t, "kv.cas", listed.Functions[0].Name)
		put := listed.Functions[len(listed.Functions)-1]
		require.Equal(t, "theatre.put.v1", put.TypedName)
		require.Equal(t, `{"Hall":0,"ID":0,"Guest":0}`, put.Result)
		require.True(t, put.GetWrites())
		require.Len(t, put.Members, 1)

		for _, x := range []struct {
			name, args    string
			mode          v1.CallMode
			byKey         bool
			result, error string
		}{
			{"put", `[{"hall": 1, "id": 1, "guest": 9}]`, rw, true, `{"Hall":1,"ID":1,"Guest":9}`, ""},
			{"theatre.put", `[{"Hall": 1, "ID": 2}]`, rw, false, `{"Hall":1,"ID":2,"Guest":0}`, ""},
			{"put", `[{"Hall": 1, "Gest": 9}]`, rw, true, "", `unknown field "Gest"`},
			{"put", `[{"Hall": 1}] []`, rw, true, "", "after top-level value"},
			{"put", `[{"Hall": 2}]`, rw, true, "", "InvalidArgument"},
			{"put", ``, rw, true, "", "must be JSON such as"},
			{"put", `[]`, ro, true, "", "needs the mode rw"},
			{"count", ``, ro, false, "", "theatre.count.v1, theatre.count.v2"},
			{"theatre.count.v2", ``, rw, false, "", "only reads"},
			{"theatre.count.v2", ``, ro, false, "2", ""},
		} {
			req := &v1.CallFunctionRequest{Function: x.name, Args: []byte(x.args), Mode: x.mode}
			if x.byKey {
				req.Key = hall
			} else {
				req.Bucket = uint32(bucket)
			}
			resp, err := o.CallFunction(ctx, req)
			if x.error != "" {
				require.ErrorContains(t, err, x.error)
				continue
			}
			require.NoError(t, err)
			require.Equal(t, x.result, string(resp.Result))
		}

		stream, err := o.MapFunction(ctx, &v1.MapFunctionRequest{Function: "theatre.count.v2", Mode: ro})
		require.NoError(t, err)
		mapped, err := stream.Recv()
		require.NoError(t, err)
		require.Equal(t, "2", string(mapped.Results[bucket-1].Result))
		return nil
	})
}
