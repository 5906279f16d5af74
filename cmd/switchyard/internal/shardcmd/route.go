package shardcmd

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

func newShardRouteCommand(a *cli.App) *cobra.Command {
	var hash string
	var number bool
	var bucket uint32
	c := &cobra.Command{
		Use:   "route KEY...",
		Short: "Show the bucket and replica set of a key",
		Long: `Show the hash and bucket of a sharding key, and the replica set that owns the
bucket. Several arguments form one key with several parts. With --number the
parts are integers, which hash differently from text. --bucket looks up a bucket
by its number.`,
		Example: `  switchyard shard route customer-17
  switchyard shard route --hash strcrc32 customer-17
  switchyard shard route --number 42
  switchyard shard route --bucket 1042`,
		Args: func(c *cobra.Command, args []string) error {
			if given := c.Flags().Changed("bucket"); given && len(args) > 0 {
				return cli.UsageOf(c, fmt.Errorf("use KEY or --bucket, not both"))
			} else if !given && len(args) == 0 {
				return cli.ExactArgs("KEY")(c, args)
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			req := &v1.LocateKeyRequest{Bucket: bucket}
			if !c.Flags().Changed("bucket") {
				key, err := shardingKey(c, args, number, hash)
				if err != nil {
					return err
				}
				req.Key = key
			} else if bucket == 0 {
				return cli.UsageOf(c, fmt.Errorf("buckets are numbered from 1"))
			}
			resp, err := a.Cluster().LocateKey(c.Context(), req)
			if err != nil {
				return err
			}
			return printRoute(a, hash, req.GetKey() != nil, resp)
		},
	}
	c.Flags().Var(cli.NewChoice(&hash, "mpcrc32", "strcrc32"), "hash", "hash `FUNCTION`: mpcrc32 or strcrc32")
	c.Flags().BoolVar(&number, "number", false, "the parts of the key are integers")
	c.Flags().Uint32Var(&bucket, "bucket", 0, "look up this bucket instead of a key")
	return c
}

func shardingKey(c *cobra.Command, parts []string, number bool, hash string) (*v1.ShardingKey, error) {
	key := &v1.ShardingKey{Hash: map[string]v1.KeyHash{"mpcrc32": v1.KeyHash_KEY_HASH_MPCRC32, "strcrc32": v1.KeyHash_KEY_HASH_STRCRC32}[hash]}
	for _, p := range parts {
		part := &v1.ShardingKey_Part{Value: &v1.ShardingKey_Part_Bytes{Bytes: []byte(p)}}
		if number {
			n, err := strconv.ParseInt(p, 10, 64)
			if err != nil {
				return nil, cli.UsageOf(c, fmt.Errorf("%q is not a whole number", p))
			}
			part.Value = &v1.ShardingKey_Part_Number{Number: n}
		}
		key.Parts = append(key.Parts, part)
	}
	return key, nil
}

func printRoute(a *cli.App, hash string, key bool, r *v1.LocateKeyResponse) error {
	if a.JSON() {
		v := map[string]any{"bucket": r.GetBucket(), "replica_set": r.GetReplicaSet(), "state": r.GetState(), "master": r.GetMaster()}
		if key {
			v["hash"], v["hash_function"] = r.GetHash(), hash
		}
		return a.PrintJSON(v)
	}
	t := a.NewTable()
	if key {
		t.Field("Hash", fmt.Sprintf("%d  (%s)", r.GetHash(), hash))
	}
	t.Field("Bucket", strconv.Itoa(int(r.GetBucket())))
	t.Field("Replica set", r.GetReplicaSet())
	t.Field("State", r.GetState())
	t.Field("Master", r.GetMaster())
	return t.Flush()
}
