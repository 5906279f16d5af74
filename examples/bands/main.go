// Command bands stores its own data in the sharded store: a table of bands with an index by genre.
// It starts nodes with two replica sets in this process, inserts and reads rows, and counts them
// with a map-reduce over all buckets. Then it adds a third replica set. Buckets move there while
// they are read and written.
//
//	go run ./examples/bands
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"maps"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/store"
)

func main() {
	log.SetFlags(0)
	count := flag.Int("bands", 600, "how many bands to insert before and while buckets move")
	flag.Parse()
	if err := run(*count); err != nil {
		log.Fatal(err)
	}
}

func run(count int) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	nodes, err := newCluster()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, nodes.stop()) }()
	for _, set := range []string{"one", "two"} {
		if err := nodes.start(set); err != nil {
			return err
		}
	}
	err = nodes.operate(ctx, func(ctx context.Context, c v1.ClusterServiceClient) error {
		_, err := c.BootstrapCluster(ctx, &v1.BootstrapClusterRequest{ReplicaSets: 2, Members: 1})
		return err
	})
	if err != nil {
		return err
	}

	client, err := store.Dial(ctx, store.Options{Addresses: nodes.store})
	if err != nil {
		return err
	}
	defer client.Close()
	bands := table{client}
	if err := bands.fill(ctx, 0, count); err != nil {
		return err
	}
	found, err := bands.get(ctx, "Band 7")
	if err != nil {
		return err
	}
	fmt.Printf("%s plays %s since %d\n", found.Name, found.Genre, found.Year)
	if err := bands.report(ctx); err != nil {
		return err
	}

	// A third replica set joins. Buckets move to it while the table is used.
	if err := nodes.start("three"); err != nil {
		return err
	}
	err = nodes.operate(ctx, func(ctx context.Context, c v1.ClusterServiceClient) error {
		_, err := c.AddReplicaSet(ctx, &v1.AddReplicaSetRequest{Name: "three", Members: 1})
		return err
	})
	if err != nil {
		return err
	}
	if err := bands.fill(ctx, count, 2*count); err != nil {
		return err
	}
	err = nodes.operate(ctx, func(ctx context.Context, c v1.ClusterServiceClient) error {
		info, err := c.DescribeStore(ctx, &v1.DescribeStoreRequest{})
		for _, s := range info.GetReplicaSets() {
			if s.GetBuckets()["ACTIVE"] != bucketCount/3 {
				return fmt.Errorf("replica set %s has %v", s.GetName(), s.GetBuckets())
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	fmt.Printf("each of three replica sets has %d buckets\n", bucketCount/3)
	return bands.report(ctx)
}

// table is the client's side of the table.
type table struct{ store *store.Client }

// insert writes a band. To write the same band again does no harm, so a try whose outcome is unknown is
// repeated.
func (t table) insert(ctx context.Context, b Band) error {
	row, err := json.Marshal(b)
	if err != nil {
		return err
	}
	_, err = t.store.CallIdempotent(ctx, store.Key(b.Name), "bands.insert", row)
	return err
}

var genres = []string{"folk", "jazz", "polka"}

// fill inserts bands from..to-1.
func (t table) fill(ctx context.Context, from, to int) error {
	for i := from; i < to; i++ {
		if err := t.insert(ctx, Band{Name: fmt.Sprintf("Band %d", i), Genre: genres[i%len(genres)], Year: 1950 + i%70}); err != nil {
			return err
		}
	}
	return nil
}

// get reads a band.
func (t table) get(ctx context.Context, name string) (b Band, err error) {
	row, err := t.store.Read(ctx, store.Key(name), "bands.get", []byte(name))
	if err != nil {
		return b, err
	}
	if len(row) == 0 {
		return b, fmt.Errorf("there is no band %q", name)
	}
	return b, json.Unmarshal(row, &b)
}

// report counts the bands of each genre, in two ways that must agree.
func (t table) report(ctx context.Context) error {
	parts, err := t.store.MapRead(ctx, "bands.count_by_genre", nil)
	if err != nil {
		return err
	}
	total := map[string]int{}
	for _, part := range parts {
		var counts map[string]int
		if err := json.Unmarshal(part, &counts); err != nil {
			return err
		}
		for genre, n := range counts {
			total[genre] += n
		}
	}
	for _, genre := range slices.Sorted(maps.Keys(total)) {
		lists, err := t.store.MapRead(ctx, "bands.by_genre", []byte(genre))
		if err != nil {
			return err
		}
		listed := 0
		for _, list := range lists {
			var names []string
			if err := json.Unmarshal(list, &names); err != nil {
				return err
			}
			listed += len(names)
		}
		if listed != total[genre] {
			return fmt.Errorf("%d bands of %s were counted, %d listed", total[genre], genre, listed)
		}
		fmt.Printf("%s: %d bands\n", genre, listed)
	}
	return nil
}
