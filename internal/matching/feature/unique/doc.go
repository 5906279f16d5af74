// Package unique decides what happens to an add with a unique value, given the tasks and windows that already claim
// that value, and in which order its tasks run.
// It is pure: package rows stores the claims, and package partition reads them and carries out the decision.
package unique
