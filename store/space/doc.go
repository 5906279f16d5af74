// Package space keeps Go structs in the sharded store, with primary keys, indexes and queries.
//
//	type Band struct {
//		Name, Genre string
//		Year        int
//	}
//
//	var (
//		schema = space.NewSchema("music", 1)
//		bands  = space.New[Band](schema, "band", space.Key("Name"), space.Index("by_year", "Year"))
//	)
//
//	err := schema.Migrate(ctx, client)
//	err = bands.Insert(ctx, client, Band{"Can", "krautrock", 1968})
//	page, err := bands.Select(ctx, client, space.Query{Index: "by_year", Where: space.Where{space.Lt("Year", 1970)}})
//
// This works with any cluster. To change several rows atomically, declare a function with
// [NewWrite], and start the nodes with [Schema.Register].
//
// A mistake in a declaration is a programming error, and panics. Once they are declared, schemas,
// spaces and functions are safe for concurrent use. Calls return the errors of this package and
// those of package store. docs/libraries/store.md is the guide.
package space
