// Release builds what is shipped: archives, deb and rpm packages, container images, the Helm chart, SBOMs and checksums.
// `make release` runs it. It needs only Go and git, and the same commit and Go version give the same bytes.
// `make release-all` adds the wheels and the npm package, for which it needs pip and npm.
//
// It is a module of its own, so that its libraries are not among Switchyard's dependencies.
package main
