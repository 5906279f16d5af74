// Package kubernetes has only tests of the Helm chart. A real API server admits what the chart renders. Its pods run in
// network namespaces, for which the tests play kubelet, DNS and service proxy.
//
// They need the flag -kubernetes, which `make kubernetes` sets, as well as root, helm, kubectl, kube-apiserver, etcd, ip and PostgreSQL.
package kubernetes
