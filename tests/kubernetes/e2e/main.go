// This program runs the network tests of Kubernetes' end-to-end suite.
// It leaves out the other tests and the cloud providers, so it builds sooner and knows no cloud.
package main

import (
	"flag"
	"os"

	"github.com/onsi/ginkgo/v2"
	"github.com/onsi/gomega"
	"k8s.io/kubernetes/test/e2e/framework"
	_ "k8s.io/kubernetes/test/e2e/network"
)

// exitCode stands in for the testing.T of `go test`.
type exitCode int

func (code *exitCode) Fail() { *code = 1 }

func main() {
	framework.RegisterCommonFlags(flag.CommandLine)
	framework.RegisterClusterFlags(flag.CommandLine)
	flag.Parse()
	framework.AfterReadingAllFlags(&framework.TestContext)
	framework.TestContext.IPFamily = "ipv4"
	gomega.RegisterFailHandler(framework.Fail)

	var code exitCode
	suite, reporter := framework.CreateGinkgoConfig()
	ginkgo.RunSpecs(&code, "network", suite, reporter)
	os.Exit(int(code))
}
