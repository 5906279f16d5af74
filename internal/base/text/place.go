package text

import "strings"

// Place names where a search has found its text, from the fields of a SearchMatch: "header doc".
func Place(place, name string) string {
	return strings.TrimSpace(strings.ReplaceAll(place, "_", " ") + " " + name)
}

// NarrowSearch says what a search for a text has left out below feature level 6.
const NarrowSearch = "Headers, results and earlier errors were not searched; that needs a server at feature level 6."
