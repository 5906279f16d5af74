package admin

import (
	"context"
	"errors"
	"maps"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// mapChunk bounds the bytes of the results in one message of MapFunction.
const mapChunk = 1 << 20

var modes = map[v1.CallMode]router.Mode{
	v1.CallMode_CALL_MODE_RW: router.CallRW, v1.CallMode_CALL_MODE_RO: router.CallRO, v1.CallMode_CALL_MODE_BRO: router.CallBRO,
	v1.CallMode_CALL_MODE_RE: router.CallRE, v1.CallMode_CALL_MODE_BRE: router.CallBRE, v1.CallMode_CALL_MODE_MR: router.CallMR,
	v1.CallMode_CALL_MODE_LR: router.CallLR,
}

func (s *Service) CallFunction(ctx context.Context, req *v1.CallFunctionRequest) (*v1.CallFunctionResponse, error) {
	return unary(ctx, func(ctx context.Context) (*v1.CallFunctionResponse, error) {
		if err := s.checkFunction(req.GetFunction()); err != nil {
			return nil, err
		}
		mode, ok := modes[req.GetMode()]
		if !ok {
			return nil, invalid("the mode is missing; use rw, ro, bro, re, bre or mr")
		}
		bucket := req.GetBucket()
		if (bucket == 0) == (req.GetKey() == nil) {
			return nil, invalid("set either a bucket or a key")
		}
		fn, err := resolve(s.functions, req.GetFunction(), req.GetMode())
		if err != nil {
			return nil, err
		}
		var scope storage.Scope
		if req.GetKey() != nil {
			hash, err := hashOf(req.GetKey())
			if err != nil {
				return nil, err
			}
			bucket = uint32(shard.BucketOf(hash, s.router.BucketCount()))
			scope.Hash = &hash
		} else if s.level.Level() >= feature.Sixth {
			scope.BucketCount = s.router.BucketCount()
		}
		if err := s.checkHash(req.GetFunction(), req.GetArgs(), shard.BucketID(bucket)); err != nil {
			return nil, err
		}
		args, err := fn.encode(req.GetArgs(), scope)
		if err != nil {
			return nil, err
		}
		result, err := s.router.Call(ctx, shard.BucketID(bucket), mode, fn.name, args)
		if err != nil {
			return nil, fn.explain(err)
		}
		if result, err = fn.decode(result); err != nil {
			return nil, err
		}
		set, _ := s.router.Route(shard.BucketID(bucket)) // it has just answered
		return &v1.CallFunctionResponse{Result: result, Bucket: bucket, ReplicaSet: set}, nil
	})
}

// checkFunction refuses Switchyard's own functions, which would write whatever rows they are given.
func (s *Service) checkFunction(name string) error {
	if s.internal != nil && s.internal(name) {
		return reason.New(codes.PermissionDenied, reason.AccessDenied, nil, "the function %.64q is internal; only kv.* and your own functions can be called", name)
	}
	return nil
}

// checkHash refuses to write a row with the hash of another bucket's key. When bucket_count is doubled, rows are divided
// by their hash, and this one could end up where no call finds it.
func (s *Service) checkHash(function string, args []byte, bucket shard.BucketID) error {
	hash, ok := storage.KVHash(function, args)
	if home := shard.BucketOf(hash, s.router.BucketCount()); ok && home != bucket {
		return invalid("the hash of the row's key belongs to bucket %d, not %d; leave out the bucket", home, bucket)
	}
	return nil
}

func (s *Service) MapFunction(req *v1.MapFunctionRequest, stream grpc.ServerStreamingServer[v1.MapFunctionResponse]) error {
	return UserError(s.mapFunction(stream.Context(), req, stream.Send))
}

func (s *Service) mapFunction(ctx context.Context, req *v1.MapFunctionRequest, send func(*v1.MapFunctionResponse) error) error {
	if err := s.checkFunction(req.GetFunction()); err != nil {
		return err
	}
	ctx, cancel := within(ctx)
	defer cancel()
	var buckets []shard.BucketID
	if len(req.GetBuckets()) > 0 {
		var err error
		if buckets, err = list(req.GetBuckets(), s.router.BucketCount()); err != nil {
			return err
		}
	}
	fn, err := resolve(s.functions, req.GetFunction(), req.GetMode())
	if err != nil {
		return err
	}
	args, err := fn.encode(req.GetArgs(), storage.Scope{})
	if err != nil {
		return err
	}
	var results map[shard.BucketID][]byte
	switch req.GetMode() {
	case v1.CallMode_CALL_MODE_RW:
		results, err = s.router.MapCallRW(ctx, buckets, fn.name, args)
	case v1.CallMode_CALL_MODE_RO:
		results, err = s.router.MapCallRO(ctx, buckets, fn.name, args)
	default:
		return invalid("the mode of a map call must be rw or ro")
	}
	failed, partly := errors.AsType[*router.MapError](err)
	if err != nil && (!partly || len(results) == 0 && sameCode(failed.Failed)) {
		return err
	}
	resp, size := &v1.MapFunctionResponse{}, 0
	for _, b := range slices.Sorted(maps.Keys(results)) {
		if size > mapChunk {
			if err := send(resp); err != nil {
				return err
			}
			resp, size = &v1.MapFunctionResponse{}, 0
		}
		if results[b], err = fn.decode(results[b]); err != nil {
			return err
		}
		resp.Results = append(resp.Results, &v1.MapFunctionResponse_Result{Bucket: uint32(b), Result: results[b]})
		size += len(results[b]) + 16
	}
	if partly {
		for _, b := range slices.Sorted(maps.Keys(failed.Failed)) {
			resp.Failed = append(resp.Failed, failure(b, failed.Failed[b]))
		}
	}
	return send(resp)
}

// sameCode says that all errors are of the store and have one code.
func sameCode(failed map[shard.BucketID]error) bool {
	var code shard.Code
	for _, err := range failed {
		e, ok := errors.AsType[*shard.Error](err)
		if !ok || code != 0 && e.Code != code {
			return false
		}
		code = e.Code
	}
	return true
}
