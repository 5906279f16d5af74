// Package apierr has the errors that several packages of matching return to callers, so that each has one reason and one wording.
package apierr
