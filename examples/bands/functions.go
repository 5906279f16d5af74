package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"

	"github.com/switchyard-dev/switchyard/store"
)

// Band is a row of the table.
type Band struct {
	Name  string `json:"name"`
	Genre string `json:"genre"`
	Year  int    `json:"year"`
}

// The table and its secondary index. All rows of a band lie in the bucket of its name, so
// one command writes them together.
const (
	spaceBands   = store.FirstUserSpace     // name → the band
	spaceByGenre = store.FirstUserSpace + 1 // genre, 0, name → nothing
)

// register adds the functions of the table to the store of a node.
func register(f *store.Functions) {
	f.Register("bands.insert", insertBand)
	f.RegisterRead("bands.get", getBand)
	f.RegisterRead("bands.by_genre", bandsByGenre)
	f.RegisterRead("bands.count_by_genre", countByGenre)
}

// insertBand writes a band and its entry of the index, in place of an older row.
func insertBand(tx store.Tx, row []byte) ([]byte, error) {
	var band Band
	if err := json.Unmarshal(row, &band); err != nil {
		return nil, err
	}
	if band.Name == "" || strings.Contains(band.Genre, "\x00") {
		return nil, errors.New("a band needs a name, and a genre must not contain a zero byte")
	}
	name := []byte(band.Name)
	old, ok, err := tx.Get(spaceBands, name)
	if err != nil {
		return nil, err
	}
	if ok {
		var was Band
		if err := json.Unmarshal(old, &was); err != nil {
			return nil, err
		}
		if err := tx.Delete(spaceByGenre, genreKey(was)); err != nil {
			return nil, err
		}
	}
	key := store.Key(band.Name)
	if err := tx.Put(spaceBands, key, name, row); err != nil {
		return nil, err
	}
	return nil, tx.Put(spaceByGenre, key, genreKey(band), nil)
}

func genreKey(b Band) []byte { return []byte(b.Genre + "\x00" + b.Name) }

// getBand returns the row of a name, nothing when there is none.
func getBand(v store.View, name []byte) ([]byte, error) {
	row, _, err := v.Get(spaceBands, name)
	return bytes.Clone(row), err
}

// bandsByGenre returns the names of a genre's bands in one bucket, by the index.
func bandsByGenre(v store.View, genre []byte) ([]byte, error) {
	from := append(bytes.Clone(genre), 0)
	to := append(bytes.Clone(genre), 1)
	names := []string{}
	err := v.Scan(spaceByGenre, from, to, false, func(key, _ []byte) bool {
		names = append(names, string(key[len(from):]))
		return true
	})
	if err != nil {
		return nil, err
	}
	return json.Marshal(names)
}

// countByGenre is the map step of a count over the whole table: the counts of one bucket.
func countByGenre(v store.View, _ []byte) ([]byte, error) {
	counts := map[string]int{}
	err := v.Scan(spaceByGenre, nil, nil, false, func(key, _ []byte) bool {
		genre, _, _ := bytes.Cut(key, []byte{0})
		counts[string(genre)]++
		return true
	})
	if err != nil {
		return nil, err
	}
	return json.Marshal(counts)
}
