// Package direct connects producers and workers directly to the matching nodes
// of a cluster, which saves the hop through a frontend. A [Conn] contains a
// frontend. It checks requests, selects partitions, and calls the nodes that
// own them.
//
//	conn, err := direct.New(direct.Options{
//		Nodes:       []direct.Node{{Name: "a", Address: "10.0.0.1:7481"}, {Name: "b", Address: "10.0.0.2:7481"}},
//		DialOptions: []grpc.DialOption{grpc.WithTransportCredentials(credentials.NewTLS(mutual))},
//	})
//	client, err := switchyard.Dial("10.0.0.1:7480", switchyard.WithDirect(conn))
//
// A Conn finds owners on the hash ring. In a cluster with the placement "master",
// nodes relay its calls to the true owners, so it usually saves no hop.
//
// Only calls that concern tasks use the direct connection. Queues must exist,
// and are managed through the address that is passed to Dial.
//
// Use this package only in processes that you trust like a node:
//
//   - The process must be able to reach the internal ports (cluster.listen). With cluster.tls, it
//     needs a node's certificate that is signed by the cluster's authority.
//   - Node names and the size of spread routing must match those of the cluster. When calls to a node
//     fail, the Conn logs it and asks the others for the current list of nodes.
//   - The limits are those in Options, not those of the cluster's frontends.
package direct
