package space_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard/store"
	"github.com/switchyard-dev/switchyard/store/space"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// client is a *store.Client, from store.Dial or storetest.Start.
func ExampleSpace_Select() {
	type Band struct {
		Name string
		Year int
	}
	ctx, schema := context.Background(), space.NewSchema("music", 1)
	bands := space.New[Band](schema, "band", space.Key("Name"), space.Index("by_year", "Year"))
	check(schema.Migrate(ctx, client))
	for _, b := range []Band{{"Queen", 1970}, {"Can", 1968}, {"Roxette", 1986}, {"ABBA", 1972}} {
		check(bands.Replace(ctx, client, b))
	}
	q := space.Query{Index: "by_year", Where: space.Where{space.Ge("Year", 1970)}, Limit: 2}
	for {
		page, err := bands.Select(ctx, client, q)
		check(err)
		fmt.Printf("%v %+v\n", page.Rows, page.Cost)
		if q.After = page.Next; q.After == "" {
			break
		}
	}
	// Output:
	// [{Queen 1970} {ABBA 1972}] {Calls:1 Buckets:16 Examined:2}
	// [{Roxette 1986}] {Calls:1 Buckets:16 Examined:1}
}

// Version 2 adds a field and an index.
func ExampleSchema_Migrate() {
	type User struct {
		ID   int
		City string `space:",since=2"`
	}
	ctx, schema := context.Background(), space.NewSchema("people", 2)
	users := space.New[User](schema, "user", space.Key("ID"), space.Index("by_city", "City"))
	check(schema.Migrate(ctx, client))
	fmt.Println(users.Upsert(ctx, client, User{7, "Oslo"}, space.Set("City", "Oslo")))
	// Output: {7 Oslo} <nil>
}

type Account struct {
	Owner, Name string
	Balance     uint64
}

var (
	bank     = space.NewSchema("bank", 1)
	accounts = space.New[Account](bank, "account", space.Key("Owner", "Name"), space.ShardBy("Owner"))
	save     = space.NewWrite(bank, "save", 1, func(tx *space.Tx, owner string) (Account, error) {
		if _, err := accounts.In(tx).Update([]any{owner, "cash"}, space.Add("Balance", -10)); err != nil {
			return Account{}, err
		}
		return accounts.In(tx).Upsert(Account{owner, "savings", 10}, space.Add("Balance", 10))
	})
)

// The function save moves 10 from one account to another. The nodes were started with bank.Register.
func ExampleFunc_Call() {
	ctx := context.Background()
	check(bank.Migrate(ctx, client))
	check(accounts.Insert(ctx, client, Account{"ann", "cash", 15}))
	fmt.Println(save.Call(ctx, client, store.Key("ann"), "ann"))
	_, err := save.Call(ctx, client, store.Key("ben"), "ben")
	fmt.Println(errors.Is(err, space.ErrNotFound), err)
	// Output:
	// {ann savings 10} <nil>
	// true row not found: space account has no (Owner="ben", Name="cash")
}

func ExampleSpace_InsertMany() {
	type City struct{ Name, Country string }
	ctx, schema := context.Background(), space.NewSchema("atlas", 1)
	cities := space.New[City](schema, "city", space.Key("Name"))
	check(schema.Migrate(ctx, client))
	fmt.Println(cities.InsertMany(ctx, client, []City{{"Oslo", "NO"}, {"Lund", "SE"}, {"Oslo", "US"}, {"Bergen", "NO"}}))
	fmt.Println(cities.Count(ctx, client, space.Query{Where: space.Where{space.Eq("Country", "NO")}}))
	// Output:
	// 1 of the rows failed; row 2: duplicate key: space city already has (Name="Oslo")
	// 2 <nil>
}
