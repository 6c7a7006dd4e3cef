"""`interop/run macos full`: the suite, with the default features."""

import os
import sys

import pytest

sys.exit(pytest.main([os.path.dirname(__file__), "--no-server", "-m", "", "-k", "default_features or utilities", *sys.argv[1:]]))
