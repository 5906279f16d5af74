// Package erasure erases a tenant on real servers, and then searches their files for it. It contains only tests. The rules for what
// an erasure selects are tested in internal/matching/feature/erasure.
package erasure
