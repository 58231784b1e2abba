<?xml version="1.0"?>
<ruleset>
	<rule ref="MediaWiki" />
	<file>.</file>
	<arg name="extensions" value="php" />
	<arg name="encoding" value="UTF-8" />
</ruleset>
