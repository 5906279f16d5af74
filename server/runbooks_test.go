package server

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

func TestDeploy_everyAlertLinksToItsOwnRunbook(t *testing.T) {
	var file struct {
		Groups []struct {
			Rules []struct{ Annotations map[string]string }
		}
	}
	require.NoError(t, yaml.Unmarshal(deployed(t, "prometheus/alerts.yaml"), &file))
	var links, runbooks []string
	for _, g := range file.Groups {
		for _, r := range g.Rules {
			links = append(links, r.Annotations["runbook_url"])
		}
	}
	// With only letters and spaces in a heading, this is the anchor that GitHub gives it.
	for _, heading := range regexp.MustCompile(`(?m)^### ([A-Za-z ]+)\n\n[^#\n]`).FindAllStringSubmatch(page(t, "runbooks.md"), -1) {
		anchor := strings.ReplaceAll(strings.ToLower(heading[1]), " ", "-")
		runbooks = append(runbooks, "https://github.com/switchyard-dev/switchyard/blob/main/docs/runbooks.md#"+anchor)
	}
	require.NotEmpty(t, links)
	require.ElementsMatch(t, runbooks, links)
}
