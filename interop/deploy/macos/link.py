"""`interop/run macos link`: builds and links with cargo-zigbuild."""

import os
import sys

import pytest

sys.exit(pytest.main([os.path.dirname(__file__), "--no-server", "-m", "", "-k", "test_links", *sys.argv[1:]]))
