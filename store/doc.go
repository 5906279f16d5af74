// Package store lets Go programs keep their own data in Switchyard's sharded,
// replicated store.
//
// Data is read and written by functions, which run on the nodes that have the
// data. A program registers its functions with every node that it starts. It
// calls them through a [Client], with a sharding key:
//
//	node, err := server.New(config, logger, func(f *store.Functions) {
//		f.Register("bands.put", func(tx store.Tx, args []byte) ([]byte, error) {
//			name, genre, _ := bytes.Cut(args, []byte{0})
//			return nil, tx.Put(store.FirstUserSpace, store.Key(name), name, genre)
//		})
//	})
//
//	client, err := store.Dial(ctx, store.Options{Addresses: []string{"10.0.0.1:7481"}})
//	_, err = client.Call(ctx, store.Key("Can"), "bands.put", []byte("Can\x00krautrock"))
//
// For tables with indexes and queries, use package store/space on top of this
// one. docs/libraries/store.md is the guide to both.
package store
