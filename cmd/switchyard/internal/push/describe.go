package push

import (
	"fmt"
	"net/http"
	"strings"
)

// maxErrorBody is how many characters of an answer go into the task's error.
const maxErrorBody = 1000

// Describe says what went wrong, without credentials.
func (s *Sender) Describe(a Answer) string {
	status := strings.TrimSpace(fmt.Sprintf("HTTP %d %s", a.Status, http.StatusText(a.Status)))
	detail := strings.TrimSpace(string(a.Body))
	switch {
	case a.Deferred > 0:
		return a.Err.Error()
	case !a.Sent:
		status = "cannot reach the application"
		detail = a.Err.Error()
	case a.Status == 0:
		status = "no valid answer"
		detail = a.Err.Error()
	case a.Err != nil:
		detail = "the answer is incomplete: " + a.Err.Error()
	case a.Status/100 == 3:
		detail = "redirects are not followed"
	case detail == "":
		return status
	}
	return strings.ToValidUTF8(fmt.Sprintf("%s: %.*s", status, maxErrorBody, s.Redact(hide(detail, a.token))), "\uFFFD")
}

// Redact hides the credentials in what the application has answered.
func (s *Sender) Redact(text string) string {
	text = hide(text, *s.token.Load())
	for _, c := range s.credentials {
		text = hide(text, c)
	}
	return text
}

func hide(text, credential string) string {
	if credential == "" {
		return text
	}
	return strings.ReplaceAll(text, credential, "[hidden]")
}
