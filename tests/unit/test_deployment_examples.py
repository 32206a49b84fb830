"""The examples for Argo CD, Flux and Kustomize: the pool is valid, and is applied after the CRDs."""

from pathlib import Path

import yaml

from carp_operator.api.pool_schema import pool_crd
from carp_operator.cli.static.schema_check import check, with_defaults
from tools.release import Release

ROOT = Path(__file__).resolve().parents[2]
POOL = "examples/kustomize/pool"
VALUES = yaml.safe_load((ROOT / "charts/kubecarp/values.yaml").read_text())


def documents(path):
    return list(yaml.safe_load_all((ROOT / path).read_text()))


def assert_is_chart(path, values):
    assert (ROOT / path / "Chart.yaml").exists()
    assert all(values[name].keys() <= VALUES[name].keys() for name in values)


def test_the_pool_fits_its_schema():
    (kustomization,) = documents(f"{POOL}/kustomization.yaml")
    (resource,) = kustomization["resources"]
    (pool,) = documents(f"{POOL}/{resource}")
    (version,) = pool_crd()["spec"]["versions"]
    schema = version["schema"]["openAPIV3Schema"]["properties"]["spec"]
    assert (pool["apiVersion"], pool["kind"]) == (f"kubecarp.io/{version['name']}", "CarpPool")
    assert not check(schema, with_defaults(schema, pool["spec"]))


def test_kustomize_names_the_manifest_and_the_image_of_this_version():
    (kustomization,) = documents("examples/kustomize/install/kustomization.yaml")
    assert kustomization["resources"] == [Release(ROOT).manifest.name]
    (image,) = kustomization["images"]
    assert image["name"] == VALUES["image"]["repository"]


def test_argo_cd_applies_the_pool_in_a_later_wave():
    (application,) = documents("examples/argocd/application.yaml")
    chart, pool = application["spec"]["sources"]
    assert_is_chart(chart["path"], chart["helm"]["valuesObject"])
    assert pool["path"] == POOL
    assert int(pool["kustomize"]["commonAnnotations"]["argocd.argoproj.io/sync-wave"]) > 0


def test_flux_applies_the_pool_when_the_chart_is_ready():
    _, chart, pool = documents("examples/flux/sync.yaml")
    namespace, release = documents(f"{chart['spec']['path']}/release.yaml")
    assert namespace["metadata"]["annotations"] == {"kustomize.toolkit.fluxcd.io/prune": "disabled"}
    assert_is_chart(release["spec"]["chart"]["spec"]["chart"], release["spec"]["values"])
    assert chart["spec"]["wait"]
    assert pool["spec"]["path"] == f"./{POOL}"
    assert pool["spec"]["dependsOn"] == [{"name": chart["metadata"]["name"]}]
