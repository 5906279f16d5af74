package storagerpc

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Rebalancer is what a server needs of its node's rebalancer.
type Rebalancer interface {
	RebalancerStatus() *v1.RebalancerStatusResponse
}

// admin runs one operation.
func admin[Resp any](ctx context.Context, s *Server, do func(context.Context) (*Resp, error)) (*Resp, error) {
	ctx, end, err := s.begin(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	resp, err := do(ctx)
	if err != nil {
		return nil, statusOf(err)
	}
	return resp, nil
}

func bucketIDs(seen Storage, ids []uint32) ([]shard.BucketID, error) {
	n := seen.BucketCount()
	if len(ids) > int(n) {
		return nil, &shard.Error{Code: shard.InvalidArguments, Reason: fmt.Sprintf("the request lists %d buckets, but only %d exist", len(ids), n)}
	}
	out := make([]shard.BucketID, len(ids))
	for i, id := range ids {
		if id < 1 || id > n {
			return nil, &shard.Error{Code: shard.NoRouteToBucket, Bucket: shard.BucketID(id), Err: shard.OutOfRange(n)}
		}
		out[i] = shard.BucketID(id)
	}
	return out, nil
}

func (s *Server) CompareRows(ctx context.Context, req *v1.CompareRowsRequest) (*v1.CompareRowsResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.CompareRowsResponse, error) {
		return s.storage.CompareRows(ctx, req.GetFrom(), req.GetBytesPerSecond())
	})
}

func (s *Server) SumRows(ctx context.Context, req *v1.SumRowsRequest) (*v1.SumRowsResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.SumRowsResponse, error) {
		return s.storage.SumRows(ctx, req.GetLook())
	})
}

func (s *Server) VerifyFiles(ctx context.Context, req *v1.VerifyFilesRequest) (*v1.VerifyFilesResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.VerifyFilesResponse, error) {
		v, err := s.storage.VerifyFiles(ctx, req.GetFrom(), 0)
		return &v1.VerifyFilesResponse{Next: v.Next, RowsDamage: v.RowsDamage, SnapshotDamage: v.SnapshotDamage}, err
	})
}

func (s *Server) Expunge(ctx context.Context, req *v1.ExpungeRequest) (*v1.ExpungeResponse, error) {
	return admin(ctx, s, func(context.Context) (*v1.ExpungeResponse, error) { return s.storage.Expunge(req.GetTicket()), nil })
}

func (s *Server) PadLog(ctx context.Context, _ *v1.PadLogRequest) (*v1.PadLogResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.PadLogResponse, error) {
		return &v1.PadLogResponse{}, s.storage.PadLog(ctx)
	})
}

func (s *Server) DiscardRows(ctx context.Context, req *v1.DiscardRowsRequest) (*v1.DiscardRowsResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.DiscardRowsResponse, error) {
		return &v1.DiscardRowsResponse{}, s.storage.DiscardRows(ctx, req.GetReason())
	})
}

func (s *Server) SendBuckets(ctx context.Context, req *v1.SendBucketsRequest) (*v1.SendBucketsResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.SendBucketsResponse, error) {
		buckets, err := s.bucketIDs(ctx, req.GetBuckets())
		if err != nil {
			return nil, err
		}
		// The rebalancer slows down if the source served many calls during the move.
		before := s.storage.Served()
		failed, err := s.storage.SendBuckets(ctx, buckets, req.GetDestination())
		if err != nil {
			return nil, err
		}
		resp := &v1.SendBucketsResponse{Served: s.storage.Served() - before}
		for b, err := range failed {
			resp.Failed = append(resp.Failed, &v1.StorageResult{Id: uint64(b), Error: storage.EncodeError(err)})
		}
		return resp, nil
	})
}

func (s *Server) CancelSends(ctx context.Context, req *v1.CancelSendsRequest) (*v1.CancelSendsResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.CancelSendsResponse, error) {
		buckets, err := s.bucketIDs(ctx, req.GetBuckets())
		if err != nil {
			return nil, err
		}
		return &v1.CancelSendsResponse{}, s.storage.CancelSends(ctx, buckets)
	})
}

func (s *Server) ChangeBuckets(ctx context.Context, req *v1.ChangeBucketsRequest) (*v1.ChangeBucketsResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.ChangeBucketsResponse, error) {
		buckets, err := s.bucketIDs(ctx, req.GetBuckets())
		if err != nil {
			return nil, err
		}
		switch req.GetChange() {
		case v1.BucketChange_BUCKET_CHANGE_PIN:
			err = s.storage.Pin(ctx, buckets)
		case v1.BucketChange_BUCKET_CHANGE_UNPIN:
			err = s.storage.Unpin(ctx, buckets)
		case v1.BucketChange_BUCKET_CHANGE_READ_ONLY:
			err = s.storage.SetReadOnly(ctx, buckets, true)
		case v1.BucketChange_BUCKET_CHANGE_READ_WRITE:
			err = s.storage.SetReadOnly(ctx, buckets, false)
		case v1.BucketChange_BUCKET_CHANGE_FORCE_CREATE:
			err = s.storage.ForceCreate(ctx, buckets)
		case v1.BucketChange_BUCKET_CHANGE_FORCE_DROP:
			err = s.storage.ForceDrop(ctx, buckets)
		default:
			err = &shard.Error{Code: shard.InvalidArguments, Reason: fmt.Sprintf("unknown change %v", req.GetChange())}
		}
		return &v1.ChangeBucketsResponse{}, err
	})
}

// listChunk is how many buckets one message of a list has.
const listChunk = 1000

func (s *Server) ListBuckets(req *v1.ListBucketsRequest, stream grpc.ServerStreamingServer[v1.ListBucketsResponse]) error {
	_, err := admin(stream.Context(), s, func(ctx context.Context) (*v1.ListBucketsResponse, error) {
		resp, referenced := &v1.ListBucketsResponse{}, s.storage.LongReferenced()
		err := s.seenOr(ctx).ListBuckets(ctx, !req.GetWithoutSizes(), func(b *v1.ListBucketsResponse_Bucket) error {
			if !wanted(b.GetState(), req.GetStates()) || req.GetResting() && (b.GetPeer() != "" || referenced(shard.BucketID(b.GetBucket()))) {
				return nil
			}
			// A single message for all buckets could exceed the limit for messages.
			if resp.Buckets = append(resp.Buckets, b); len(resp.GetBuckets()) < listChunk {
				return nil
			}
			err := stream.Send(resp)
			resp = &v1.ListBucketsResponse{}
			return err
		})
		if err == nil && len(resp.GetBuckets()) > 0 {
			err = stream.Send(resp)
		}
		return nil, err
	})
	return err
}

func wanted(state uint32, states []uint32) bool {
	if len(states) == 0 {
		return shard.State(state) != shard.Absent
	}
	for _, s := range states {
		if s == state {
			return true
		}
	}
	return false
}

func (s *Server) CheckBuckets(req *v1.CheckBucketsRequest, stream grpc.ServerStreamingServer[v1.CheckBucketsResponse]) error {
	_, err := admin(stream.Context(), s, func(ctx context.Context) (*v1.CheckBucketsResponse, error) {
		buckets, err := s.bucketIDs(ctx, req.GetBuckets())
		if err != nil {
			return nil, err
		}
		if len(buckets) == 0 {
			buckets = nil
		}
		applied, err := s.storage.CheckBuckets(ctx, buckets, func(b *v1.CheckBucketsResponse_Bucket) error {
			// Reading a bucket can take seconds, so each result is sent as soon as it exists.
			return stream.Send(&v1.CheckBucketsResponse{Buckets: []*v1.CheckBucketsResponse_Bucket{b}})
		})
		if err == nil {
			err = stream.Send(&v1.CheckBucketsResponse{Applied: applied})
		}
		return nil, err
	})
	return err
}

func (s *Server) BootstrapStorage(ctx context.Context, req *v1.BootstrapStorageRequest) (*v1.BootstrapStorageResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.BootstrapStorageResponse, error) {
		return &v1.BootstrapStorageResponse{}, s.storage.BootstrapReplicaSet(ctx, req)
	})
}

func (s *Server) SetWeight(ctx context.Context, req *v1.SetWeightRequest) (*v1.SetWeightResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.SetWeightResponse, error) {
		return &v1.SetWeightResponse{}, s.storage.SetWeight(ctx, req.GetWeight())
	})
}

func (s *Server) SetLock(ctx context.Context, req *v1.SetLockRequest) (*v1.SetLockResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.SetLockResponse, error) {
		return &v1.SetLockResponse{}, s.storage.SetLock(ctx, req.GetLocked())
	})
}

func (s *Server) ForgetReplicaSet(ctx context.Context, req *v1.ForgetReplicaSetRequest) (*v1.ForgetReplicaSetResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.ForgetReplicaSetResponse, error) {
		if req.GetRemoval() {
			return &v1.ForgetReplicaSetResponse{}, s.storage.ExpectReplicaSet(ctx, req.GetReplicaSet(), req.GetGeneration())
		}
		return &v1.ForgetReplicaSetResponse{}, s.storage.ForgetReplicaSet(ctx, req.GetReplicaSet(), req.GetGeneration())
	})
}

func (s *Server) AddMember(ctx context.Context, req *v1.AddMemberRequest) (*v1.AddMemberResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.AddMemberResponse, error) {
		if req.GetMember().GetId() == "" || req.GetMember().GetAddress() == "" {
			return nil, &shard.Error{Code: shard.InvalidArguments, Reason: "a member needs an ID and an address"}
		}
		return &v1.AddMemberResponse{}, s.storage.AddMember(ctx, req.GetMember())
	})
}

func (s *Server) RemoveMember(ctx context.Context, req *v1.RemoveMemberRequest) (*v1.RemoveMemberResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.RemoveMemberResponse, error) {
		return &v1.RemoveMemberResponse{}, s.storage.RemoveMember(ctx, req.GetId())
	})
}

func (s *Server) HandOver(ctx context.Context, req *v1.HandOverRequest) (*v1.HandOverResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.HandOverResponse, error) {
		return &v1.HandOverResponse{}, s.storage.HandOver(ctx, req.GetId())
	})
}

func (s *Server) RebalancerStatus(ctx context.Context, _ *v1.RebalancerStatusRequest) (*v1.RebalancerStatusResponse, error) {
	return admin(ctx, s, func(context.Context) (*v1.RebalancerStatusResponse, error) {
		r := s.rebalancer.Load()
		if r == nil {
			return nil, status.Error(codes.Unimplemented, "this node has no rebalancer")
		}
		resp := (*r).RebalancerStatus()
		resp.Member = s.opts.Member
		return resp, nil
	})
}

// Rebalances makes r answer for the rebalancer of this node from now on.
func (s *Server) Rebalances(r Rebalancer) { s.rebalancer.Store(&r) }

func (s *Server) SetRebalancer(ctx context.Context, req *v1.SetRebalancerRequest) (*v1.SetRebalancerResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.SetRebalancerResponse, error) {
		return &v1.SetRebalancerResponse{}, s.storage.SetRebalancing(ctx, req.GetOn(), req.GetVersion())
	})
}

func (s *Server) RecordPlacement(ctx context.Context, req *v1.RecordPlacementRequest) (*v1.RecordPlacementResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.RecordPlacementResponse, error) {
		return &v1.RecordPlacementResponse{}, s.storage.RecordPlacement(ctx, req.GetRule())
	})
}
