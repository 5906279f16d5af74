//go:build tidy

package switchyard

// This file is never compiled. It keeps go mod tidy from dropping a requirement that builds with a
// go.work file need; see docs/design/third-party.md.
import _ "google.golang.org/genproto/googleapis/type/date"
