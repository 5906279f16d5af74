// Package goapi lists the API of Go packages as lines, and lets apidiff judge the difference between two such lists.
//
// A line has a name, a kind and the rest of the declaration:
//
//	retry.Budget type struct
//	retry.NewBudget func (c retry.BudgetConfig) (*retry.Budget, error)
//
// Export data would be simpler to store, but nobody can review it, and its format changes with the toolchain.
// For a comparison, each list becomes the source of one package. So apidiff also follows types that move between
// packages behind an alias, and internal types that public ones expose.
package goapi
