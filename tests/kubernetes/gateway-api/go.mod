module kubecarp.test/gateway-api

go 1.27.0

// Only the CRDs are used, so `go mod tidy` would remove this. `go mod download MODULE` updates go.sum.
require (
	sigs.k8s.io/gateway-api v1.5.1
)
