from __future__ import annotations

import platform

from bench.machine import cpu_model, describe, memory_bytes, one_line, python_build


def test_processor_name_is_read() -> None:
    assert cpu_model("processor\t: 0\nmodel name\t: AMD EPYC\n") == "AMD EPYC"


def test_processor_without_a_name_has_its_architecture() -> None:
    assert cpu_model("") == platform.machine()


def test_memory_is_converted_to_bytes() -> None:
    assert memory_bytes("MemTotal:       24000000 kB\nMemFree: 1 kB\n") == 24_000_000 * 1024
    assert memory_bytes("") == 0


def test_build_of_python_is_named() -> None:
    conda = "'--enable-optimizations' '-oldincludedir=/home/conda/feedstock_root/include'"
    assert python_build(conda, "/opt") == "conda-forge, PGO"
    assert python_build("'--enable-shared'", "/opt") == "no PGO"
    assert python_build("'--enable-shared'", "/usr") == "the distribution's build"


def test_machine_is_described_in_one_line() -> None:
    machine = describe()
    assert int(machine["cores"]) >= 1
    assert str(machine["python"]) in one_line(machine)
