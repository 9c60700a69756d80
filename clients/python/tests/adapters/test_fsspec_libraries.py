"""Data libraries with their default settings. Each story must end on `nexus://` as it does on `memory://`."""

import os
import pickle

import dask
import dask.array
import dask.bag
import dask.dataframe
import fsspec
import fsspec.parquet
import numpy
import pandas
import pyarrow
import pyarrow.dataset
import pytest
import xarray
import zarr
from pyarrow import parquet

TABLE = pandas.DataFrame({"k": list("abab"), "v": [1, 2, 3, 4]})
GRID = numpy.arange(64).reshape(8, 8)
# Starting dask's processes takes many seconds, so only `cargo xtask wide` does it.
SCHEDULERS = ["threads", "processes"] if "NEXUS_WIDE" in os.environ else ["threads"]


def zarr_arrays(url):
    # zarr writes these chunks concurrently, into directories that do not exist yet.
    array = zarr.create_array(url, shape=GRID.shape, chunks=(2, 2), dtype="i8")
    array[:] = GRID
    array[:2] = 0
    array.resize((6, 6))
    array.append(GRID[:1, :6])
    yield pickle.loads(pickle.dumps(zarr.open_array(url)))[:].tolist(), array.nchunks_initialized, array.nbytes_stored()
    with pytest.raises(zarr.errors.ContainsArrayError):
        zarr.create_array(url, data=GRID)
    zarr.create_array(url, data=GRID, chunks=(2, 2), shards=(4, 8), overwrite=True)[1, 1] = -1
    yield zarr.open(url, mode="r")[1:3, 1].tolist()


def zarr_groups(url):
    with pytest.raises(FileNotFoundError):
        zarr.open_group(f"{url}/missing", mode="r")
    for version in (2, 3):
        group = zarr.open_group(url, mode="w", zarr_format=version)
        for name in ("a/b", "a/c d", "e"):
            group.create_array(name, data=GRID).attrs["unit"] = "m"
        del group["e"]
        yield sorted(name for name, _ in zarr.open_group(url).members(max_depth=None))
    yield zarr.open(fsspec.get_mapper(url))["a/b"][7].tolist()


def xarray_datasets(url):
    data = xarray.Dataset({"t": (("x", "y"), GRID)}, {"x": range(8)})
    data.chunk(x=4).to_zarr(url, mode="w")
    data.to_zarr(url, append_dim="x")
    (-data).isel(x=slice(4)).to_zarr(url, region={"x": slice(4)})
    yield xarray.open_zarr(url).t.sum("y").values.tolist()
    yield xarray.open_dataset(url, engine="zarr").t[9].values.tolist()


def dask_tables(url):
    frame = dask.dataframe.from_pandas(TABLE, npartitions=2)
    frame.to_parquet(url, overwrite=True, write_metadata_file=True)
    frame.to_parquet(url, append=True, ignore_divisions=True)
    yield len(dask.dataframe.read_parquet(url)), dask.dataframe.read_parquet(url).v.sum().compute()
    frame.to_parquet(url, overwrite=True, partition_on=["k"])
    yield dask.dataframe.read_parquet(url, filters=[("k", "==", "a")]).v.compute().tolist()
    frame.to_csv(f"{url}/csv/*.csv")
    frame.to_csv(f"{url}/csv/all.csv", single_file=True)
    yield dask.dataframe.read_csv(f"{url}/csv/*.csv", blocksize=16).v.compute().tolist()
    frame.to_json(f"{url}/json")
    yield dask.bag.read_text(f"{url}/json/*").compute(scheduler="threads")


def dask_arrays(url):
    dask.array.from_array(GRID, chunks=4).to_zarr(url)
    yield dask.array.from_zarr(url).sum(axis=0).compute().tolist()


def pandas_files(url):
    for kind, name in [("csv", "a.zip"), ("json", "b.json.gz"), ("pickle", "c"), ("feather", "d"), ("parquet", "e")]:
        getattr(TABLE, f"to_{kind}")(f"{url}/{name}")
        yield getattr(pandas, f"read_{kind}")(f"{url}/{name}").to_dict()
    for _ in range(2):
        TABLE.to_csv(f"{url}/log.csv", mode="a", header=False)
        TABLE.to_parquet(f"{url}/parts", partition_cols=["k"])
    yield len(pandas.read_csv(f"{url}/log.csv")), len(pandas.read_parquet(f"{url}/parts"))


def pyarrow_datasets(url):
    fs, path = fsspec.url_to_fs(url)
    table = pyarrow.table(TABLE)
    for existing in ("error", "delete_matching"):
        pyarrow.dataset.write_dataset(
            table, path, format="parquet", partitioning=["k"], filesystem=fs, existing_data_behavior=existing
        )
    yield pickle.loads(pickle.dumps(pyarrow.dataset.dataset(path, filesystem=fs))).to_table().to_pydict()
    parquet.write_table(table, f"fsspec+{url}/one.parquet")
    yield parquet.read_table(f"fsspec+{url}/one.parquet").to_pydict()


def fsspec_layers(url):
    mapper = fsspec.get_mapper(url, create=True, check=True)
    mapper.update({"a/b": b"1", "c": b"2"})
    yield mapper.pop("c"), mapper.getitems(["a/b", "c"], on_error="omit"), dict(mapper)
    TABLE.to_parquet(f"simplecache::{url}/t")
    for cache in ("simplecache", "filecache"):
        with fsspec.open(f"{cache}::{url}/t") as file:
            yield parquet.read_table(file).to_pydict()
    TABLE.to_csv(f"{url}/z.zip", compression={"method": "zip", "archive_name": "inner"})
    with fsspec.open(f"zip://inner::{url}/z.zip") as file:
        yield file.read()
    with fsspec.parquet.open_parquet_file(f"{url}/t", columns=["v"]) as file:
        yield parquet.read_table(file, columns=["v"]).to_pydict()


@pytest.fixture
def folder(fs, nx, root, monkeypatch):
    """A directory that is all that the key in the environment may use."""
    path = root / "lake/sales"
    path.mkdir(parents=True)
    monkeypatch.setenv("NEXUS_API_KEY", nx.create_key("etl", "etl", "read-write", prefix=path).secret)
    return path


@pytest.mark.parametrize(
    "story",
    [
        zarr_arrays,
        zarr_groups,
        xarray_datasets,
        dask_tables,
        dask_arrays,
        pandas_files,
        pyarrow_datasets,
        fsspec_layers,
    ],
)
def test_a_key_for_one_folder_gives_the_results_of_memory(story, folder):
    expected = list(story(f"memory://{story.__name__}"))
    assert list(story(folder.as_uri())) == expected


@pytest.mark.parametrize(
    "overwrite",
    [
        lambda url: zarr.create_array(url, data=GRID, overwrite=True),
        lambda url: dask.dataframe.from_pandas(TABLE, npartitions=2).to_parquet(url, overwrite=True),
    ],
)
@pytest.mark.usefixtures("fs")
def test_an_overwritten_dataset_stays_restricted(nx, root, overwrite):
    overwrite(root.as_uri())
    (root / "old").write_text("old")
    nx.restrict(root)
    with pytest.warns(UserWarning, match="because it is restricted"):
        overwrite(root.as_uri())
    assert nx.who(root).restricted_at == str(root)
    assert list(root.iterdir())
    assert not (root / "old").exists()


@pytest.mark.usefixtures("fs")
def test_an_array_stays_restricted_when_its_group_is_overwritten(nx, root):
    def write(*names):
        group = zarr.open_group(root.as_uri(), mode="w")
        for name in names:
            group.create_array(name, data=GRID)

    write("staff/pay", "staff/rooms", "menu")
    nx.restrict(root / "staff/pay")
    with pytest.warns(UserWarning, match="staff/pay stays without its files"):
        write("staff/pay")
    assert nx.who(root / "staff/pay/zarr.json").restricted_at == str(root / "staff/pay")
    assert [name for name, _ in zarr.open_group(root.as_uri()).members(max_depth=None)] == ["staff", "staff/pay"]


@pytest.mark.filterwarnings("error:.*because it is restricted")
def test_the_fork_of_a_subzone_keeps_its_restrictions_until_it_is_removed(fs, nx, root):
    fs.pipe(f"{root}/origin/zone/pay/old", b"old")
    nx.restrict(root / "origin/zone/pay")
    nx.split_zone(root / "origin/zone", name=f"z{root.name[:8]}")
    nx.fork(root / "origin", root / "fork")
    with pytest.warns(UserWarning, match="because it is restricted"):
        zarr.create_array((root / "fork/zone/pay").as_uri(), data=GRID, overwrite=True)
    assert nx.who(root / "fork/zone/pay", origin=True).origin_restricted
    fs.rm(f"{root}/fork", recursive=True)
    assert not (root / "fork").exists()


@pytest.mark.parametrize("scheduler", SCHEDULERS)
def test_a_session_covers_the_workers_of_dask_and_zarr(fs, nx, root, scheduler):
    url = root.as_uri()
    with nx.session(root.name), dask.config.set(scheduler=scheduler):
        dask.dataframe.from_pandas(TABLE, npartitions=2).to_parquet(f"{url}/table")
        dask.array.from_array(GRID, chunks=4).to_zarr(f"{url}/array")
        sums = dask.dataframe.read_parquet(f"{url}/table").v.sum(), dask.array.from_zarr(f"{url}/array").sum()
        assert [one.compute() for one in sums] == [TABLE.v.sum(), GRID.sum()]
    nx.undo(session=root.name)
    assert fs.ls(root) == []
