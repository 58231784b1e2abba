<?xml version="1.0"?>
<ruleset>
	<rule ref="MediaWiki" />
	<file>.</file>
	<exclude-pattern>src/Generated/</exclude-pattern>
	<arg name="extensions" value="php" />
	<arg name="encoding" value="UTF-8" />
</ruleset>
