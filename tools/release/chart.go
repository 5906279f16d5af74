package main

// chart writes the Helm chart, which runs the release's image by default.
func (r *release) chart() error {
	files, err := readProject("deploy/helm/switchyard", "Chart.yaml", map[string]string{"version": r.version(), "appVersion": r.imageTag()})
	if err != nil {
		return err
	}
	for i := range files {
		files[i].name = "switchyard/" + files[i].name
	}
	return r.tarball("switchyard-"+r.version()+".tgz", files)
}
