package admin

//lint:file-ignore SA1019 This file serves what is deprecated.

import (
	"context"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// StartDoubling implements v1.ClusterService. It is the former name of StartBucketSplit.
func (s *Service) StartDoubling(ctx context.Context, _ *v1.StartDoublingRequest) (*v1.StartDoublingResponse, error) {
	resp, err := s.StartBucketSplit(ctx, &v1.StartBucketSplitRequest{})
	if err != nil {
		return nil, err
	}
	return recode(resp, &v1.StartDoublingResponse{})
}

// DescribeDoubling implements v1.ClusterService. It is the former name of DescribeBucketSplit.
func (s *Service) DescribeDoubling(ctx context.Context, _ *v1.DescribeDoublingRequest) (*v1.DescribeDoublingResponse, error) {
	resp, err := s.DescribeBucketSplit(ctx, &v1.DescribeBucketSplitRequest{})
	if err != nil {
		return nil, err
	}
	return recode(resp, &v1.DescribeDoublingResponse{})
}

// FinishDoubling implements v1.ClusterService. It is the former name of FinishBucketSplit.
func (s *Service) FinishDoubling(ctx context.Context, req *v1.FinishDoublingRequest) (*v1.FinishDoublingResponse, error) {
	resp, err := s.FinishBucketSplit(ctx, &v1.FinishBucketSplitRequest{Force: req.GetForce()})
	if err != nil {
		return nil, err
	}
	return recode(resp, &v1.FinishDoublingResponse{})
}

// recode fills a former message from its successor, which has the same wire format.
func recode[M proto.Message](from proto.Message, to M) (M, error) {
	wire, err := proto.Marshal(from)
	if err == nil {
		err = proto.Unmarshal(wire, to)
	}
	return to, err
}

// setFormerFields repeats the fields of a status that had another name.
func setFormerFields(set *v1.ReplicaSetStatus) { set.Perfect = set.Target }
